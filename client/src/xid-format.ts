/**
 * The xids that Cairn's clients make. An xid is `<format id>.<gtrid>.<bqual>`, and theirs have no bqual. The gtrid is hexadecimal:
 *
 * | digits | content                         | present in                               |
 * | ------ | ------------------------------- | ---------------------------------------- |
 * | 16     | the id of the client's database | all, except transactions without one     |
 * | 24     | random digits                   | all                                      |
 * | 2      | the number of parts             | a pack and its parts                     |
 * | 2      | the number of the part, from 0  | a part                                   |
 *
 * The service depends on this format, too. It finds a part's pack by its xid, and lets limited tokens use only xids that can't be
 * guessed. So the service and the console share this file with the client, and it imports nothing.
 */

/** "CRN" and a version. */
export const FORMAT_ID = 0x43524e01;
export const DATABASE_ID_DIGITS = 16;
export const RANDOM_DIGITS = 24;
const BYTE_DIGITS = 2;

/** The detail with which a server asks a client to read its database again, for the header `Cairn-Evidence`. */
export const EVIDENCE_NEEDED =
  "this server must first compare its store with your database: read the newest commit record, and repeat the call";
/** That header names at most so many commit records, which take about 3.5 KB. Proxies usually allow 8 KB. */
export const EVIDENCE_RECORDS = 100;

export const xidOf = (gtrid: string): string => `${xidPrefixOf(gtrid)}.`;

/** The text with which all xids begin whose gtrids begin with these digits. */
export const xidPrefixOf = (digits: string): string => `${FORMAT_ID}.${digits}`;

/** Takes the gtrid of a transaction that is in no pack. */
export const databaseIdOf = (gtrid: string): string => gtrid.slice(0, -RANDOM_DIGITS);

/** Makes a pack's gtrid from that of its first transaction, or a part's from its pack's. */
export const withByte = (digits: string, byte: number): string => digits + byte.toString(16).padStart(BYTE_DIGITS, "0");

/** Takes the gtrid of a part. */
export const packGtridOf = (gtrid: string): string => gtrid.slice(0, -BYTE_DIGITS);

const hexDigits = (count: number): string => `[0-9a-f]{${count}}`;
const beginningWith = (pattern: string): RegExp => new RegExp(`^${FORMAT_ID}\\.${pattern}`);

export const DATABASE_ID = new RegExp(`^${hexDigits(DATABASE_ID_DIGITS)}$`);
/** Begins the name of the session by which a database's clients announce rows of its outbox. A digest of its id follows. */
export const ROWS_SESSION_PREFIX = "rows-";
export const ROWS_SESSION = new RegExp(`^${ROWS_SESSION_PREFIX}${hexDigits(DATABASE_ID_DIGITS)}$`);
/** Matches the xid of any client's transaction. */
export const CLIENT_XID = beginningWith(`${hexDigits(RANDOM_DIGITS)}[0-9a-f]*\\.$`);
/** Matches a prefix of xids that has the whole id of a database. */
export const DATABASE_PREFIX = beginningWith(hexDigits(DATABASE_ID_DIGITS));
/** Matches the beginning that the xids of a pack and its parts have in common. */
export const PACK_PREFIX = beginningWith(hexDigits(DATABASE_ID_DIGITS + RANDOM_DIGITS + BYTE_DIGITS));
