/**
 * How long a test or a hook may take. A test that hangs should fail soon, so the usual limit is short. But beside three other files
 * on two cores, a build, an installation or a search may take minutes. Such files get the long limit by their folder or by a tag.
 */
import type { Tag } from "./tags.ts";

export const USUAL_LIMIT_MS = 120_000;
export const LONG_LIMIT_MS = 900_000;

const longFolders =
  /^test\/(api\/fuzz|simulation|system\/(bench|cdk|console|examples|packages|rehearsal|replicas|upgrade))\//;
const longTags: readonly Tag[] = ["needs-time", "nightly"];

export const needsTime = (file: string, tags: readonly Tag[]): boolean =>
  longFolders.test(file) || tags.some((tag) => longTags.includes(tag));
