// tags: nightly
/** The relay and the store check more than psql does with the same URL, so they say why they fail, and their advice works. */
import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { connect } from "../../../local/storage/postgres/connect.ts";
import { usePostgres } from "../../support/postgres.ts";
import { useService } from "../../support/service.ts";
import { runCairn } from "./cairn.ts";
import { startRelaying } from "./relaying-service.ts";

const service = useService();
const postgres = usePostgres();

const urlOf = (host: string, query: string): string =>
  `postgres://postgres@${host}:${postgres.env.PGPORT}/postgres?${query}`;

const status = async (host: string, query: string, env: NodeJS.ProcessEnv = {}): Promise<string> =>
  (await runCairn(["relay", "status"], { ...env, DATABASE_URL: urlOf(host, query), CAIRN_URL: service.baseUrl })).err;

const store = (host: string, query: string): Promise<string> =>
  connect({ url: urlOf(host, query), setting: "database", table: "cairn" }, ({ database }) => database.close()).then(
    () => "connected",
    String,
  );

/** Returns the file of the server's self-signed certificate. */
async function turnOnTls(): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), "cairn-tls-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [certificate, key] = [join(folder, "server.crt"), join(folder, "server.key")];
  const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost".split(" ");
  execFileSync("openssl", [...request, "-keyout", key, "-out", certificate], { stdio: "pipe" });
  chmodSync(folder, 0o755);
  chmodSync(certificate, 0o644);
  // Under root, the server runs as nobody.
  if (process.getuid?.() === 0) chownSync(key, 65_534, 65_534);
  for (const setting of [`ssl_cert_file = '${certificate}'`, `ssl_key_file = '${key}'`, "ssl = on"]) {
    await postgres.pool.query(`alter system set ${setting}`);
  }
  await postgres.pool.query("select pg_reload_conf()");
  await expect.poll(async () => (await postgres.pool.query("show ssl")).rows).toEqual([{ ssl: "on" }]);
  return certificate;
}

it("names the cause and the cure for a server without TLS, and for a self-signed certificate", async () => {
  // It has connected if it misses its tables.
  const connected = "cairn relay --print-sql";
  expect(await status("127.0.0.1", "sslmode=prefer")).toMatch(/never falls back .* write sslmode=disable/);
  expect(await status("127.0.0.1", "sslmode=disable")).toContain(connected);
  expect(await store("127.0.0.1", "sslmode=prefer")).toMatch(/never falls back .* write sslmode=disable/);

  const certificate = await turnOnTls();
  expect(await status("localhost", "sslmode=require")).toMatch(/self.signed.*add sslrootcert=FILE/s);
  expect(await status("localhost", `sslmode=require&sslrootcert=${certificate}`)).toContain(connected);
  expect(await status("127.0.0.1", "sslmode=no-verify")).toContain(connected);
  expect(await status("localhost", "sslrootcert=system", { SSL_CERT_FILE: certificate })).toContain(connected);

  const { rows } = await postgres.pool.query("show hba_file");
  writeFileSync(rows[0].hba_file, "hostssl all all all trust\n");
  await postgres.pool.query("select pg_reload_conf()");
  await expect.poll(() => store("localhost", "")).toMatch(/no encryption.*add sslmode=verify-full/);
  for (const query of ["sslmode=require", "sslrootcert=system", "sslmode=verify-full&sslrootcert=system"]) {
    expect(await store("localhost", query)).toMatch(/self.signed.*add sslrootcert=FILE/);
  }
  expect(await store("localhost", `sslmode=require&sslrootcert=${certificate}`)).toBe("connected");
  expect(await store("127.0.0.1", "sslmode=no-verify")).toBe("connected");
  const relaying = await startRelaying([
    urlOf("127.0.0.1", "sslmode=require"),
    urlOf("localhost", `sslmode=verify-full&sslrootcert=${certificate}`),
    `other=${urlOf("localhost", `sslrootcert=system&sslcert=${certificate}.missing`)}`,
  ]);
  await relaying.said(/cannot use postgres:..127.0.0.1.*self.signed.*add sslrootcert=FILE/);
  await relaying.said(/cannot use other=.*ENOENT.* Restart the service/);
  await relaying.said("relays from postgres://localhost");
  await postgres.pool.query("insert into cairn.cairn_outbox (queue, body) values ('orders', '17')");
  await relaying.arrived("17");
  const inStore = ["store", "status", "--database", urlOf("localhost", "sslmode=verify-full&sslrootcert=system")];
  expect((await runCairn(inStore, { SSL_CERT_FILE: certificate })).err).toContain("there is no store");
});
