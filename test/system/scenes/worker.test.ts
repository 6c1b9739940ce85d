// tags: nightly nightly-on-mariadb
/** The scenes, with the command in `SCENES_WORKER`, or else with the TypeScript client. */
import { join } from "node:path";
import { useSideBySide } from "../../client/support/side-by-side.ts";
import { useSqlServer } from "../../client/support/sql/server.ts";
import { bundleOf } from "../../support/servers/bundle.ts";
import { sampleOf } from "../../support/suite/size.ts";
import { compileCache } from "../cli/cairn.ts";
import { allWith, play } from "./play.ts";
import { scenes } from "./scenes.ts";

useSideBySide();
const server = useSqlServer();
const { SCENES_WORKER } = process.env;

if (SCENES_WORKER) {
  const env = process.env as Record<string, string>;
  // With `exec`, signals reach the worker instead of its shell.
  const args = ["-c", `exec ${SCENES_WORKER}`];
  play(allWith({ name: "your worker", program: "/bin/sh", args, env }, scenes), server);
} else {
  const args = [await bundleOf(join(import.meta.dirname, "workers/typescript.ts"))];
  const worker = { name: "TypeScript", program: process.execPath, args, env: compileCache };
  // The gate has many other tests of this client.
  play(allWith(worker, sampleOf(scenes, 6)), server);
}
