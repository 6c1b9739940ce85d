import { openDb } from "./db.ts";

/** It also hands over the rows that a function has left in the outbox. */
export const handler = (await openDb({ outbox: true })).recoveryHandler;
