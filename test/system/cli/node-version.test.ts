// tags: nightly
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { startCairn } from "../../../local/index.ts";
import { sqliteNodeProblem } from "../../../local/node-version.ts";
import { newFolder } from "../disk/rig.ts";
import { runCairn } from "./cairn.ts";

const runOn = (version: string, args: readonly string[], env: object = {}) => {
  const pretend = `Object.defineProperty(process.versions, "node", { value: "${version}" })`;
  return runCairn(args, { ...env, NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(pretend)}` });
};

function pretend(value: string): void {
  const own = process.versions.node;
  Object.defineProperty(process.versions, "node", { value });
  onTestFinished(() => void Object.defineProperty(process.versions, "node", { value: own }));
}

const adviceOn = (version: string): string =>
  `can't run on Node ${version}: install the newest Node 24, or Node 22 from 22.18 on`;
const advice = adviceOn("22.13.0");

it.each(["start --port 0", "backup FILE", "restore FILE", "store status", "store identify table:cairn"])(
  "cairn %s asks for Node 22.18 before it opens a file",
  async (line) => {
    const folder = newFolder();
    writeFileSync(join(folder, "cairn.sqlite"), "");
    const args = line.split(" ").map((word) => (word === "FILE" ? join(folder, "backup") : word));
    const { code, err } = await runOn("22.13.0", args, { CAIRN_DATA: folder });
    expect([code, err, readdirSync(folder)]).toEqual([1, expect.stringContaining(advice), ["cairn.sqlite"]]);
  },
);

it.each(["20.19.0", "23.11.0"])("cairn start names a Node that can run the service, on Node %s", async (version) => {
  expect(await runOn(version, ["start", "--port", "0"], { CAIRN_DATA: newFolder() })).toMatchObject({
    code: 1,
    err: expect.stringContaining(adviceOn(version)),
  });
});

it("the other commands run from Node 22.13", async () => {
  const service = await startCairn();
  onTestFinished(() => service.stop());
  const env = { CAIRN_URL: service.url };
  expect(await runOn("22.13.0", ["queues"], env)).toMatchObject({ code: 0, err: "" });
  expect(await runOn("22.12.0", ["queues"], env)).toMatchObject({
    code: 1,
    err: expect.stringContaining(adviceOn("22.12.0")),
  });
});

it("startCairn asks for Node 22.18", async () => {
  pretend("22.13.0");
  await expect(startCairn()).rejects.toThrow(advice);
});

it.each([
  ["20.19.0", false],
  ["22.17.1", false],
  ["22.18.0", true],
  ["23.11.0", false],
  ["24.0.0", true],
])("Node %s can open a data folder: %s", (version, can) => {
  pretend(version);
  expect(sqliteNodeProblem() === undefined).toBe(can);
});
