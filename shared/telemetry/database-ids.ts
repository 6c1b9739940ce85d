/**
 * A database's id is a secret: any token that knows it can end that database's transactions. Logs, metrics and alerts reach many more
 * people than Cairn's operators, so they name a database by a digest of its id.
 */
import { createHash } from "node:crypto";

/** It has the form of an id, and `cairn relay forget` takes either. */
export const digestOf = (id: string): string =>
  createHash("sha256").update(`database ${id}`).digest("hex").slice(0, 16);

/** A database's session, a prefix of its xids, and its transactions, in the forms of `client/src/xid-format.ts`. */
const IDS =
  /(?<=(?<![\w.-])db-|SESSION#db-|1129467393\.)[0-9a-f]{16}(?![0-9a-f])|(?<=1129467393\.|transaction )[0-9a-f]{16}(?=[0-9a-f]{24})/g;

/** The brackets show that the result is no xid that Cairn knows. */
export const withoutDatabaseIds = (text: string): string => text.replace(IDS, (id) => `[${digestOf(id)}]`);
