import { randomUUID } from "node:crypto";
import { isCode } from "../errors.ts";
import type { Connection } from "../http/connection.ts";
import { withQuery } from "../query.ts";

/** Deletes a queue, an exchange or a binding. If a repeated call finds nothing, an earlier attempt has deleted it: a service before version 0.6 answers so. */
export const deleteResource = async (connection: Connection, path: string, parameters: object = {}): Promise<void> => {
  try {
    await connection.call("DELETE", withQuery(path, { ...parameters }), {
      // With it, a repetition gets the first answer, and spares a new one of the same name. The client doesn't see a proxy's repetitions.
      headers: { "idempotency-key": randomUUID() },
    });
  } catch (error) {
    if (!(isCode(error, "not-found") && error.wasRepeated)) throw error;
  }
};
