import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

/** `.ci/run` installs Debian's. */
export const chromiumPath = (): string | undefined =>
  process.env.CHROMIUM ||
  (process.env.PATH ?? "")
    .split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find(existsSync);
