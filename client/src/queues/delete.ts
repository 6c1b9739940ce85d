import { randomUUID } from "node:crypto";
import type { Connection } from "../http/connection.ts";
import { withQuery } from "../query.ts";

/** Deletes a queue, an exchange or a binding. */
export const deleteResource = async (connection: Connection, path: string, parameters: object = {}): Promise<void> => {
  await connection.call("DELETE", withQuery(path, { ...parameters }), {
    // With it, a repetition gets the first answer, and spares a new one of the same name. The client doesn't see a proxy's repetitions.
    headers: { "idempotency-key": randomUUID() },
  });
};
