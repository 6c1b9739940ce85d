import type { Violation } from "./bench.ts";
import type { Case } from "./cases.ts";

export const isKnownLimit = (_: Case, __: Violation): boolean => false;
