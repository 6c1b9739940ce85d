/** With `SERVICE=embedded`, the shops' clients come from `embedCairn`, with their store in the PostgreSQL of the test file. */
import type pg from "pg";
import { type EmbedOptions, embedCairn } from "../../../local/index.ts";
import { interceptable } from "./calls.ts";
import { expect, onTestFinished } from "./side-by-side.ts";

export const isEmbedded = process.env.SERVICE === "embedded";

/** Lasts until the end of the test. `intercept` reaches its calls. */
export async function embed(pool: pg.Pool, options: EmbedOptions = {}) {
  const cairn = await embedCairn(pool, { allowFsyncOff: true, ...options });
  onTestFinished(() => cairn.stop({ withinMs: 1_000 }));
  const { connection } = cairn;
  connection.inProcess = interceptable(connection.inProcess ?? expect.unreachable("the client has no service"));
  return cairn;
}
