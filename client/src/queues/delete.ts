import { randomUUID } from "node:crypto";
import { isCode } from "../errors.ts";
import type { Connection } from "../http/connection.ts";

/** Deletes a queue, an exchange or a binding. If a repeated call finds nothing, an earlier attempt has deleted it. */
export const deleteResource = async (connection: Connection, path: string, parameters: object = {}): Promise<void> => {
  const query = Object.entries(parameters)
    .filter(([, value]) => value !== undefined)
    .map((pair) => pair.map(encodeURIComponent).join("="))
    .join("&");
  try {
    await connection.call("DELETE", query === "" ? path : `${path}?${query}`, {
      // With it, a repetition spares a new queue of the same name.
      headers: { "idempotency-key": randomUUID() },
    });
  } catch (error) {
    if (!(isCode(error, "not-found") && error.wasRepeated)) throw error;
  }
};
