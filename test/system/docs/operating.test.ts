// tags: nightly
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { page, section } from "../../../scripts/docs/markdown.ts";
import { client } from "../../support/http/client.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { type Engine, startTableEngine } from "../../support/servers/table-engine.ts";
import { enqueueBodies, expectOk, expectXa } from "../../support/steps/moves.ts";
import { inClone, type Shell, startShell, withoutNpm } from "./shell.ts";
import { answerOf, stepsOf } from "./steps.ts";

const operating = inClone(page("docs/operations/backups.md") + page("docs/operations/replicas.md"));
const xid = "1.6f7264657273.01";

/** Replaces the names of the page by those of this test. */
const names = new Map<string, string>();
let dataDir = "";
let table: Engine | undefined;
let shell: Shell;
let url = "";

beforeAll(async () => {
  const port = String(await freePort());
  url = `http://127.0.0.1:${port}`;
  dataDir = await mkdtemp(join(tmpdir(), "cairn-operating-"));
  names.set("127.0.0.1:8080", `127.0.0.1:${port}`);
  names.set("copy.json", join(dataDir, "one.json"));
  names.set("far.json", join(dataDir, "two.json"));
  table = await startTableEngine(dataDir);
  shell = await startShell({ CAIRN_DATA: dataDir, PORT: port, cairn: url, DYNAMODB_ENDPOINT: table.endpoint });
});

afterAll(async () => {
  await shell.end();
  await table?.stop();
  await rm(dataDir, { recursive: true, force: true });
});

it("the steps after a disaster restore every completed message, on the replica that they select", async () => {
  await follow("Add a replica");
  const c = client(url);
  await c.declare("orders");
  await enqueueBodies(c, "orders", ["one", "two"]);
  const billing = await c.attached("billing");
  expectXa(await billing.start(xid, { timeoutSeconds: 600 }), "XA_OK");
  await enqueueBodies(billing.within(xid), "orders", ["three"]);
  expectXa(await billing.end(xid), "XA_OK");
  expectXa(await c.prepare(xid), "XA_OK");

  await shell.type("kill -9 %1");
  // DynamoDB restores into a new table; here the existing one is used.
  names.set("restored", "cairn");
  await follow("Restore DynamoDB");
  names.delete("restored");
  await follow("Disaster recovery: find the newest store, and promote it");
  expectXa(await c.commit(xid), "XA_OK");
  const { messages } = expectOk(await c.browse("orders", { limit: 10 }));
  expect(messages.map(({ body }) => body)).toEqual(["one", "two", "three"]);

  await shell.type("kill %2; wait %2");
  await follow("Shut down a cluster", "--table copy");
});

/** Runs the commands of a section and compares their output. */
async function follow(heading: string, more = ""): Promise<void> {
  for (const { command, says = "" } of stepsOf(section(operating, heading), speaks)) {
    const isStart = command.endsWith("npm start &");
    const said = there(
      await shell.type(await withoutNpm(`${here(command)} ${more}`), isStart ? here(says) : undefined),
    );
    if (says.startsWith("{")) {
      expect(answerOf(said), command).toMatchObject(answerOf(says.replaceAll(/,?…/g, "")) as object);
    } else for (const part of says.split("…")) expect(said, command).toContain(part.trim());
  }
}

const speaks = (command: string): boolean => /^(curl|npm run|CAIRN_\w+=.* npm start)/.test(command);

const here = (text: string) => [...names].reduce((changed, [its, own]) => changed.replaceAll(its, own), text);
const there = (text: string) => [...names].reduce((changed, [its, own]) => changed.replaceAll(own, its), text);
