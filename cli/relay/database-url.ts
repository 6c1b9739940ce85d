import { Failure, misuse } from "../failure.ts";

export type Kind = "postgres" | "mysql";

export interface DatabaseUrl {
  readonly kind: Kind;
  /** For the driver. It has the password. */
  readonly secret: string;
  /** For people. */
  readonly shown: string;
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
  const [, scheme = "", authority = "", rest = ""] = /^([\w+]+):\/\/([^/?#]*)(.*)$/s.exec(text) ?? [];
  const kind = kindOf(scheme);
  if (kind === undefined) throw wrong("begin with postgres:// or mysql://");
  // The URL of a Unix socket may have a user and no host.
  const url = URL.parse(`${kind}://${authority.replace(/@$/, "@localhost")}${rest}`);
  if (url === null || /[@#]/.test(rest) || !isDecodable(text)) {
    throw wrong(
      `have the form ${kind}://USER:PASSWORD@HOST:PORT/DATABASE. In its parts, write / ? # @ % as %2F %3F %23 %40 %25`,
    );
  }
  // mysql2 would ignore the option, and connect without encryption.
  if (kind === "mysql" && [...url.searchParams.keys()].some((name) => /^(ssl.|tls|useSSL)/i.test(name))) {
    throw wrong('ask for TLS with ?ssl={"verifyIdentity":true}, because mysql2 has no options such as ssl-mode');
  }
  return { kind, secret: url.href, shown: `${kind}://${url.host}${url.pathname}` };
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
