import { isServerFault as isMysqlFault } from "../../client/src/databases/mysql/errors.ts";
import { isServerFault as isPostgresFault } from "../../client/src/databases/postgres/errors.ts";
import { CairnError, messageOf } from "../../client/src/errors.ts";
import { tlsAdviceFor } from "../database-tls.ts";
import { type Kind, withoutPasswords } from "../database-url.ts";

/** The client's errors name its methods. An operator of the relay has commands instead. */
const COMMANDS: readonly (readonly [method: RegExp, command: string])[] = [
  [/call resolveSetAside\(\)/g, "run `cairn relay resolve`"],
  [
    /: run the SQL of tables\("([^"]+)".*?\)(?= with)/g,
    ": check --schema, or run the SQL of `cairn relay --print-sql --schema $1`",
  ],
  [/: run the SQL of tables\(.*?\)(?= with)/g, ": check --schema, or run the SQL of `cairn relay --print-sql`"],
  [
    /^Server requested authentication using .* RSA public key.*/gs,
    `MySQL takes this user's password only encrypted: add ?ssl={"verifyIdentity":true} to the URL. The certificate that MySQL generates names no host, and needs ?ssl={"ca":"…"} with the URL-encoded text of its ca.pem. On a network that you trust, ?allowPublicKeyRetrieval=true works too`,
  ],
  [/pass \{ schema: (?:"(\w+)"|(".*?")) \}/g, "add --schema $1$2"],
  [/^withMysql needs/g, "the relay needs"],
  [/, or raise databaseTimeoutMs/g, ""],
];

export const inCommands = (text: string): string =>
  COMMANDS.reduce((changed, [method, command]) => changed.replaceAll(method, command), text);

export const explain = (error: unknown): string => {
  // A host with two addresses fails with one error for each, and no message.
  const text = messageOf(error instanceof AggregateError ? error.errors[0] : error);
  const isDenied = error instanceof CairnError && (error.code === "forbidden" || error.code === "unauthorized");
  return (
    inCommands(text) +
    (isDenied && !text.includes("token") ? " (use other credentials: AWS_PROFILE or CAIRN_TOKEN)" : "")
  );
};

/** Why a database can't be used, and what to do if TLS is the cause. */
export const reasonsOf = (error: unknown, kind: Kind): readonly string[] =>
  [explain(error), ...tlsAdvice(error, kind)].map(withoutPasswords);

const tlsAdvice = (error: unknown, kind: Kind): readonly string[] => {
  const advice = error instanceof CairnError ? undefined : tlsAdviceFor(kind, explain(error));
  return advice === undefined ? [] : [advice];
};

/** Broken connections, whose errors name no system call. `pg` has no codes for them. */
const BROKEN =
  /^(ETIMEDOUT|ECONNRESET|EPIPE)\b|^Connection terminated|^timeout e|connection error and is not queryable/;

/** Whether waiting may cure an error of the database. It doesn't cure a wrong password or a missing privilege. */
export const isOutage = (error: unknown): boolean => {
  if (!(error instanceof Error)) return false;
  const { code, syscall, message }: NodeJS.ErrnoException = error;
  // mysql2 reports these as broken connections.
  if (code === "PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED" || /certificate/.test(message)) return false;
  // What can't be opened is a certificate's file.
  if (syscall !== undefined) return syscall !== "open";
  return (
    BROKEN.test(code ?? message) ||
    isPostgresFault(error) ||
    isMysqlFault(error) ||
    isOutage(error instanceof AggregateError ? error.errors[0] : error.cause)
  );
};

/** The codes of PostgreSQL, and of MySQL, where a schema is a database. */
const MISSING_TABLE = ["42P01", "3F000", "ER_NO_SUCH_TABLE", "ER_BAD_DB_ERROR"];

export const isMissingTable = (error: unknown): boolean =>
  error instanceof Error &&
  (MISSING_TABLE.includes(String((error as NodeJS.ErrnoException).code)) || isMissingTable(error.cause));
