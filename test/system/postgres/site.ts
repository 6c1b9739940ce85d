/** What the guide "On your own servers" sets up: nginx with TLS, and two services whose store is in the application's database. */
import { execFile } from "node:child_process";
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import type { TestContext } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { type Client, clientOf } from "../../support/http/client.ts";
import { fetchFrom } from "../../support/http/fetch.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { type Nginx, startNginx } from "../../support/servers/nginx.ts";
import { type Service, startService } from "../../support/servers/service.ts";
import { bearer, tokenOf } from "../../support/token-file.ts";

export type OnEnd = TestContext["onTestFinished"];

/** A service keeps its address over restarts. */
export interface Server {
  /** Also its `application_name` in the database. */
  readonly host: string;
  readonly address: string;
  readonly service: Service;
  start(databaseUrl: string): Promise<void>;
}

export interface Site {
  readonly url: string;
  readonly token: string;
  readonly certificate: string;
  readonly folder: string;
  readonly nginx: Nginx;
  readonly servers: readonly [Server, Server];
  /** Calls the second service directly, so that nginx counts only the application's calls. */
  readonly client: Client;
}

export const guide: string = page("docs/operations/own-servers.md") + page("docs/operations/backups.md");

/** Throws if the text no longer has one of the parts. */
export const replaced = (text: string, parts: Readonly<Record<string, string>>): string =>
  Object.entries(parts).reduce((changed, [part, own]) => {
    if (!changed.includes(part)) throw new Error(`"${part}" is missing in:\n${text}`);
    return changed.replaceAll(part, own);
  }, text);

export async function startSite(databaseUrl: string, onEnd: OnEnd): Promise<Site> {
  const folder = await mkdtemp(join(tmpdir(), "cairn-site-"));
  onEnd(() => rm(folder, { recursive: true, force: true }));
  await writeFile(join(folder, "tokens"), `${tokenOf("shop")} name=shop\n`);
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out fullchain.pem";
  const name = "-subj /CN=cairn -addext subjectAltName=IP:127.0.0.1";
  await promisify(execFile)("openssl", `${request} ${name}`.split(" "), { cwd: folder });
  // Under root, nginx runs as another user.
  await Promise.all([chmod(folder, 0o755), chmod(join(folder, "key.pem"), 0o644)]);

  const [, flags = ""] = /^ExecStart=cairn start (.*)/m.exec(guide) ?? [];
  const args = replaced(flags, { "/etc/cairn": folder, "cairn.example.com": "127.0.0.1" }).split(" ");
  const [a, b] = await Promise.all([
    startServer("127.0.0.2", args, databaseUrl, onEnd),
    startServer("127.0.0.3", args, databaseUrl, onEnd),
  ]);
  const address = `127.0.0.1:${await freePort()}`;
  const nginx = await startNginx(
    replaced(
      String(
        blocks(guide)
          .find(({ language }) => language === "nginx")
          ?.lines.join("\n"),
      ),
      {
        "10.0.0.1:8080": a.address,
        "10.0.0.2:8080": b.address,
        "listen 443": `listen ${address}`,
        "/etc/ssl/cairn": folder,
      },
    ),
  );
  onEnd(nginx.stop);
  const direct = fetchFrom(`http://${b.address}`);
  return {
    url: `https://${address}`,
    token: tokenOf("shop"),
    certificate: join(folder, "fullchain.pem"),
    folder,
    nginx,
    servers: [a, b],
    client: clientOf((path, init) => direct(path, { ...init, headers: { ...init.headers, ...bearer("shop") } })),
  };
}

/** Other tests listen on 127.0.0.1, so none of them takes the address of a service that is down. */
async function startServer(host: string, args: readonly string[], databaseUrl: string, onEnd: OnEnd): Promise<Server> {
  const start = async (url: string, port: number): Promise<Service> => {
    const env = { CAIRN_DATABASE: url, CAIRN_HOST: host, PGAPPNAME: host };
    const service = await startService({
      port,
      args,
      env: { ...env, DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined },
    });
    onEnd(async () => void (await service.kill9().then(service.stop)));
    return service;
  };
  const service = await start(databaseUrl, 0);
  const { host: address, port } = new URL(service.baseUrl);
  const server = {
    host,
    address,
    service,
    async start(url: string) {
      server.service = await start(url, Number(port));
    },
  };
  return server;
}
