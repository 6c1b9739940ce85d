/**
 * TLS to a database, for the store and the relay. A URL that works with `psql` often fails with the drivers for Node, which check more,
 * and whose errors don't say what to change.
 */
import { readFileSync } from "node:fs";
import tls from "node:tls";
import type { ClientConfig } from "pg";
import type { Kind } from "./database-url.ts";

/** `pg` would take `sslrootcert=system` for the name of a file. Like `psql`, this checks the certificate and the host's name. */
export function pgOptionsOf(connectionString: string): Pick<ClientConfig, "connectionString" | "ssl"> {
  const url = new URL(connectionString);
  if (url.searchParams.get("sslrootcert") !== "system") return { connectionString };
  const [cert, key] = ["sslcert", "sslkey"].map((name) => {
    const path = url.searchParams.get(name);
    return path ? readFileSync(path, "utf8") : undefined;
  });
  // With any of these, `pg` would replace the option `ssl`.
  for (const name of ["ssl", "sslmode", "sslrootcert", "sslcert", "sslkey"]) url.searchParams.delete(name);
  return { connectionString: url.href, ssl: { ca: systemAuthorities(), cert, key } };
}

/** mysql2 takes anything but JSON for the name of a profile, and its error quotes that, with the key and its passphrase. */
export function checkMysqlSsl(uri: string): void {
  const value = new URL(uri).searchParams.get("ssl") ?? "";
  if (WORDS.test(value.replace(/^"(.*)"$/, "$1")) || isJsonObject(value)) return;
  throw new Error(
    '?ssl= must be a JSON object, such as {"verifyIdentity":true}: check its quotes, and URL-encode it, because & and + have a meaning in a URL',
  );
}

/** A switch or the name of a profile, which holds no secret. */
const WORDS = /^[\w -]*$/;

const isJsonObject = (text: string): boolean => {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
};

/** Node's own authorities, and those of the operating system. */
export const systemAuthorities = (): string[] => [
  ...new Set([...tls.getCACertificates(), ...tls.getCACertificates("system")]),
];

/** What to do about a driver's error, if it is one of TLS. */
export const tlsAdviceFor = (kind: Kind, error: string): string | undefined =>
  TLS_ADVICE.find(([of, failure]) => of === kind && failure.test(error))?.[2];

const CHECKS_ALWAYS = "unlike psql, the driver pg checks the certificate with sslmode=prefer and require, too";

const UNKNOWN_AUTHORITY = /self.signed certificate|unable to (verify the first|get (local )?issuer) certificate/;

const TLS_ADVICE: readonly (readonly [kind: Kind, failure: RegExp, advice: string])[] = [
  [
    "postgres",
    /does not support SSL/,
    "unlike psql, the driver pg never falls back from sslmode=prefer to plain text: turn on TLS in the server, or on a network that you trust, write sslmode=disable",
  ],
  [
    "postgres",
    /pg_hba\.conf.*(no encryption|SSL off)|connection is insecure|SSL required/,
    "unlike psql, the driver pg encrypts only if the URL asks for it: if the server requires TLS, add sslmode=verify-full to the URL",
  ],
  [
    "postgres",
    UNKNOWN_AUTHORITY,
    `${CHECKS_ALWAYS}: add sslrootcert=FILE to the URL, with the server's certificate or that of its authority. sslmode=no-verify encrypts without the check`,
  ],
  [
    "postgres",
    /does not match certificate/,
    `${CHECKS_ALWAYS}: use the host name that the certificate has. sslmode=no-verify encrypts without the check`,
  ],
  [
    "postgres",
    /certificate (has expired|is not yet valid)/,
    `${CHECKS_ALWAYS}: renew the certificate, or correct this machine's clock. sslmode=no-verify encrypts without the check`,
  ],
  [
    "mysql",
    UNKNOWN_AUTHORITY,
    'the certificate is from an unknown authority: name its file in NODE_EXTRA_CA_CERTS, or write ?ssl={"ca":"…"} with its URL-encoded text',
  ],
];
