import { randomUUID } from "node:crypto";
import { isCode } from "../errors.ts";
import type { Connection } from "../http/connection.ts";
import { withQuery } from "../query.ts";

/** Deletes a queue, an exchange or a binding. If a repeated call finds nothing, an earlier attempt has deleted it. */
export const deleteResource = async (connection: Connection, path: string, parameters: object = {}): Promise<void> => {
  try {
    await connection.call("DELETE", withQuery(path, { ...parameters }), {
      // With it, a repetition spares a new queue of the same name.
      headers: { "idempotency-key": randomUUID() },
    });
  } catch (error) {
    if (!(isCode(error, "not-found") && error.wasRepeated)) throw error;
  }
};
