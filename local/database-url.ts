/** Reads the URL of a database, for the store and the relay. */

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

/**
 * `wrong` gets the words that follow "must". No error repeats any part of the URL: in a malformed one, any part may be the password.
 */
export const parseDatabaseUrl = (
  given: string,
  kinds: readonly Kind[],
  wrong: (rule: string) => Error,
): DatabaseUrl => {
  const text = given.trim();
  const [, jdbc, scheme = "", authority = "", rest = ""] = /^(jdbc:)?([\w+]+):\/\/([^/?#]*)(.*)$/is.exec(text) ?? [];
  const kind = kindOf(scheme);
  if (kind === undefined || !kinds.includes(kind)) {
    throw wrong(`begin with ${kinds.map((one) => `${one}://`).join(" or ")}, with or without jdbc: in front`);
  }
  // The URL of a Unix socket may have a user and no host.
  const url = URL.parse(`${kind}://${authority.replace(/@$/, "@localhost")}${rest}`);
  // With an @ in the rest, the comma may be a password's.
  const hosts = [rest.includes("@") ? "" : authority.replace(/^.*@/s, ""), url?.searchParams.get("host") ?? ""];
  if (hosts.some((host) => /^(?!\/|%2f).*,/i.test(host))) {
    throw wrong(
      "name one host, because the driver can't choose among several: use an address that always leads to the primary",
    );
  }
  if (url === null || /[@#]/.test(rest) || !isDecodable(text)) {
    throw wrong(
      `have the form ${kind}://USER:PASSWORD@HOST:PORT/DATABASE. In its parts, write / ? # @ % as %2F %3F %23 %40 %25`,
    );
  }
  if (jdbc !== undefined) translateJdbc[kind](url);
  if (kind === "postgres" && !translateSsl(url.searchParams)) {
    throw wrong(
      "ask for TLS with sslmode=verify-full, and name its files in sslrootcert, sslcert and sslkey, because ?ssl= takes no JSON or unknown word on PostgreSQL",
    );
  }
  // mysql2 would ignore the option, and connect without encryption.
  if (
    kind === "mysql" &&
    [...url.searchParams.keys()].some(
      (name) => ASKS_FOR_TLS.test(name) || (jdbc && name !== "ssl" && OF_TLS.test(name)),
    )
  ) {
    throw wrong('ask for TLS with ?ssl={"verifyIdentity":true}, because mysql2 has no options such as ssl-mode');
  }
  if (
    url.searchParams.get("sslrootcert") === "system" &&
    /^(disable|no-verify)$/.test(url.searchParams.get("sslmode") ?? "")
  ) {
    throw wrong("leave out either its sslmode or sslrootcert=system, which always encrypts and checks the certificate");
  }
  return { kind, secret: url.href, shown: `${kind}://${url.host}${url.pathname}` };
};

/** For texts that repeat arguments, among which a URL may be in the wrong place. */
export const withoutPasswords = (text: string): string =>
  text
    .replaceAll(/:\/\/[^\s,].*@/g, "://…@")
    .replaceAll(/(password=|passphrase(?=\W*(?::|%\w\w))|-----BEGIN).*/gi, "$1…");

const ASKS_FOR_TLS = /^(ssl.|tls|useSSL)/i;
const OF_TLS = /ssl|tls|certificate|(key|trust)store/i;

/**
 * Gives `?ssl=` the meaning that it has for asyncpg and JDBC, and returns false if it has none. `pg` would turn TLS on for any other word
 * than 0, and then end the process with an error that quotes the word.
 */
const translateSsl = (options: URLSearchParams): boolean => {
  const word = options.getAll("ssl").at(-1)?.toLowerCase();
  if (!word || options.get("sslmode")) return true;
  if (/^(true|1|on|yes)$/.test(word)) options.set("ssl", "true");
  else if (/^(false|0|off|no)$/.test(word)) options.set("ssl", "0");
  else if (/^(disable|allow|prefer|require|verify-ca|verify-full|no-verify)$/.test(word)) {
    options.delete("ssl");
    options.set("sslmode", word);
  } else return false;
  return true;
};

/** Gives the options of JDBC's drivers the form that has their meaning for `pg` and `mysql2`. */
const translateJdbc: Readonly<Record<Kind, (url: URL) => void>> = {
  postgres({ searchParams: options }) {
    // `pg` reads an empty value as false.
    if (options.get("ssl") === "") options.set("ssl", "true");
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

const isDecodable = (text: string): boolean => {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
};
