import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type * as client from "../../client/src/index.ts";
import type * as postgres from "../../client/src/postgres.ts";
import { lastRelease } from "../../test/system/upgrade/releases.ts";
import type { Defer } from "../peers/stage.ts";
import { checkOut } from "./release.ts";

/** Returns a temporary folder with the sources of the last release, the exports of its client, and a function that imports its other files. */
export const loadLastRelease = async (
  defer: Defer,
): Promise<{
  readonly root: string;
  readonly released: typeof client & typeof postgres;
  readonly load: ReturnType<typeof checkOut>;
}> => {
  const root = await mkdtemp(join(tmpdir(), "cairn-release-"));
  defer(() => rm(root, { recursive: true, force: true }));
  const load = checkOut(lastRelease, root);
  const released = {
    ...(await load<typeof client>("client/src/index.ts")),
    ...(await load<typeof postgres>("client/src/postgres.ts")),
  };
  return { root, released, load };
};
