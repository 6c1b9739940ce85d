// tags: nightly needs-caddy
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { insert, useShops } from "../support/shop.ts";

const newShop = useShops();

/** Passes these paths to the service. Returns a function that stops it. */
async function startCaddy(port: number, paths: string, service: string) {
  const home = mkdtempSync(join(tmpdir(), "cairn-caddy-"));
  const site = `http://127.0.0.1:${port} {\n bind 127.0.0.1\n reverse_proxy ${paths} ${service}\n}`;
  writeFileSync(join(home, "Caddyfile"), `{\n admin off\n auto_https off\n}\n${site}\n`);
  const caddy = spawn("caddy", ["run"], { cwd: home, env: { PATH: process.env.PATH, HOME: home } });
  const ended = once(caddy, "close").then(() => rmSync(home, { recursive: true }));
  const stop = () => {
    caddy.kill("SIGKILL");
    return ended;
  };
  onTestFinished(stop);
  let log = "";
  caddy.stderr.on("data", (chunk) => {
    log += chunk;
  });
  await expect.poll(() => log).toContain("serving initial configuration");
  return stop;
}

it("behind Caddy with a mistyped route, the outbox keeps its rows and says why, and then sends each once", async () => {
  const { open, name, url, errors, both } = await newShop();
  const port = await freePort();
  const stopCaddy = await startCaddy(port, "/queue/*", url);
  const db = await open({ outbox: true }, undefined, new Cairn({ url: `http://127.0.0.1:${port}` }));
  const items = [..."abcde"];
  for (const item of items) await db.transaction((tx) => tx.query(insert, [item]).then(() => tx.send(name, item)));

  await expect(db.flush({ withinMs: 500 })).rejects.toThrow("its rows are kept");
  expect(errors[0]).toContain("is not Cairn's answer (it is empty): check the URL, and that the proxy passes all");
  expect(await db.outbox()).toMatchObject({ waiting: 5, setAside: 0 });

  await stopCaddy();
  await startCaddy(port, "/*", url);
  await db.flush();
  expect(await both()).toEqual([items, items]);
  await db.stop();
});
