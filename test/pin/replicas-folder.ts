/**
 * Lets a release up to 0.11.0 write data folders whose tables are in Dynoxide: `node test/pin/replicas-folder.ts COMMIT FOLDER`.
 * `test/support/fixtures/README.md` describes them.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { checkOut } from "../../bench/support/release.ts";
import { client, deferred } from "../support/http/client.ts";
import { type Service, startService } from "../support/servers/service.ts";
import { dropSettings } from "../support/servers/shell-settings.ts";
import { begin, consume, endAndPrepare, enqueueBodies, expectOk } from "../support/steps/moves.ts";
import { jsonLines } from "./files.ts";

const [commit, target] = process.argv.slice(2);
if (commit === undefined || target === undefined) throw new Error("give the commit of a release, and a new folder");

dropSettings();
const root = mkdtempSync(join(tmpdir(), "cairn-pin-"));
process.once("exit", () => rmSync(root, { recursive: true, force: true }));
checkOut(commit, root, ["cli", "console"]);
mkdirSync(target);
const dataDir = join(root, "data");

let service: Service = await start({});
const c = client(() => service.baseUrl);
for (const queue of ["jobs", "from", "to", "commands"]) expectOk(await c.declare(queue), 201);
await enqueueBodies(c, "jobs", ["before the replicas"]);
await service.stop();

service = await start({ CAIRN_REPLICAS: "copy,far", NODE_OPTIONS: withoutWorker() });
for (const replica of ["copy", "far"]) store("join", replica);
const bodies = [{ body: "grüße 🪨" }, { body: "AP8=", bodyEncoding: "base64" as const }, { body: "x".repeat(100_000) }];
expectOk(await c.enqueue("jobs", bodies), 201);
await enqueueBodies(c, "from", ["held"]);
const manager = await c.attached("manager", 3_600);
const branch = await begin(manager, "1.01.");
await consume(branch, "from");
await enqueueBodies(branch, "to", ["prepared"]);
await endAndPrepare(manager, "1.01.");
const { storeId, changeCounter } = expectOk(await c.storeStatus());

const { later } = await c.attached("sender", 3_600);
for (const body of ["first", "second"]) deferred(await later.enqueue("commands", [{ body }]));
assert.equal(expectOk(await c.getSession("sender")).incompleteCommands, "2");
await service.kill9();
pack("killed");

store("promote", "--table", "copy");
service = await start({ CAIRN_TABLE: "copy", CAIRN_REPLICAS: "far" });
await enqueueBodies(c, "jobs", ["after the promotion"]);
await service.stop();
pack("promoted");

const facts = { writtenAt: new Date().toISOString(), storeId, changeCounter };
writeFileSync(join(target, "facts.json"), jsonLines(facts));

function start(env: Readonly<Record<string, string>>): Promise<Service> {
  return startService({ root, dataDir, env });
}

function store(...words: readonly string[]): void {
  const env = { ...process.env, CAIRN_DATA: dataDir };
  execFileSync(process.execPath, [join(root, "cli/cairn.ts"), "store", ...words], { env, stdio: "inherit" });
}

function pack(name: string): void {
  execFileSync("tar", ["czf", join(String(target), `${name}.tar.gz`), "-C", dataDir, "."]);
}

/** The command queue delivers nothing, so commands stay pending. */
function withoutWorker(): string {
  const patch = `import { SqliteQueue } from "${pathToFileURL(join(root, "shared/transport/sqlite.ts"))}";
    SqliteQueue.prototype.take = () => new Promise(() => {});`;
  return `--import=data:text/javascript,${encodeURIComponent(patch)}`;
}
