import { Failure, misuse } from "../failure.ts";

export type Kind = "postgres" | "mysql";

export interface DatabaseUrl {
  readonly kind: Kind;
  /** For the driver. It has the password. */
  readonly secret: string;
  /** For people. */
  readonly shown: string;
  /** Prisma's `?schema=`, which the drivers ignore. */
  readonly ignoredSchema: string | undefined;
}

const KINDS: ReadonlyMap<string, Kind> = new Map([
  ["postgres", "postgres"],
  ["postgresql", "postgres"],
  ["postgis", "postgres"],
  ["mysql", "mysql"],
  ["mysql2", "mysql"],
  ["mariadb", "mysql"],
]);

/** SQLAlchemy appends its driver, as in `postgresql+psycopg2`. */
export const kindOf = (scheme: string): Kind | undefined => KINDS.get(scheme.toLowerCase().replace(/\+\w+$/, ""));

/** No error repeats any part of the URL: in a malformed one, any part may be the password. */
export const databaseUrlOf = (given: string | undefined): DatabaseUrl => {
  const text = (given ?? process.env.DATABASE_URL ?? "").trim();
  if (text === "") throw misuse("no database is given: set DATABASE_URL, or add --database <URL>");
  const wrong = (rule: string): Failure =>
    new Failure([`${given === undefined ? "DATABASE_URL" : "--database"} must ${rule}`]);
  const [, jdbc, scheme = "", authority = "", rest = ""] = /^(jdbc:)?([\w+]+):\/\/([^/?#]*)(.*)$/is.exec(text) ?? [];
  const kind = kindOf(scheme);
  if (kind === undefined) throw wrong("begin with postgres:// or mysql://, with or without jdbc: in front");
  // The URL of a Unix socket may have a user and no host.
  const url = URL.parse(`${kind}://${authority.replace(/@$/, "@localhost")}${rest}`);
  if (url === null || /[@#]/.test(rest) || !isDecodable(text)) {
    throw wrong(
      `have the form ${kind}://USER:PASSWORD@HOST:PORT/DATABASE. In its parts, write / ? # @ % as %2F %3F %23 %40 %25`,
    );
  }
  if (jdbc !== undefined) translateJdbc[kind](url);
  // mysql2 would ignore the option, and connect without encryption.
  if (
    kind === "mysql" &&
    [...url.searchParams.keys()].some(
      (name) => ASKS_FOR_TLS.test(name) || (jdbc && name !== "ssl" && OF_TLS.test(name)),
    )
  ) {
    throw wrong('ask for TLS with ?ssl={"verifyIdentity":true}, because mysql2 has no options such as ssl-mode');
  }
  const ignoredSchema = url.searchParams.get("schema") || undefined;
  return { kind, secret: url.href, shown: `${kind}://${url.host}${url.pathname}`, ignoredSchema };
};

const ASKS_FOR_TLS = /^(ssl.|tls|useSSL)/i;
const OF_TLS = /ssl|tls|certificate|(key|trust)store/i;

/** Gives the options of JDBC's drivers the form that has their meaning for `pg` and `mysql2`. */
const translateJdbc: Readonly<Record<Kind, (url: URL) => void>> = {
  postgres({ searchParams: options }) {
    // `pg` reads an empty value as false, and "false" as true.
    if (options.has("ssl")) options.set("ssl", /^false$/i.test(options.get("ssl") ?? "") ? "0" : "true");
    const searchPath = options.get("currentSchema")?.replaceAll(/[\\\s]/g, "\\$&");
    options.delete("currentSchema");
    if (searchPath) options.set("options", `${options.get("options") ?? ""} -c search_path=${searchPath}`.trim());
  },
  mysql(url) {
    for (const [name, value] of [...url.searchParams]) {
      // In the query, mysql2 would read the password 123 as a number.
      if (name === "user") url.username = encodeURIComponent(value);
      if (name === "password") url.password = encodeURIComponent(value);
      const isKept = OF_TLS.test(name)
        ? !/^(false|disabled?)$/i.test(value)
        : ["allowPublicKeyRetrieval", "socketPath"].includes(name);
      if (!isKept) url.searchParams.delete(name);
    }
  },
};

/** For texts that repeat arguments, among which a URL may be in the wrong place. */
export const withoutPasswords = (text: string): string =>
  text.replaceAll(/:\/\/[^\s,].*@/g, "://…@").replaceAll(/(password=).*/gi, "$1…");

const isDecodable = (text: string): boolean => {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
};
