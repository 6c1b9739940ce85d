// tags: nightly
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { startCairn } from "../../../local/index.ts";
import { nodeProblem } from "../../../local/node-version.ts";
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

const advice = "can't run on Node 24.19.0: install Node 26 or later";

it.each(["start --port 0", "backup FILE", "restore FILE", "store status", "store identify table:cairn", "queues"])(
  "cairn %s asks for Node 26 before it opens a file",
  async (line) => {
    const folder = newFolder();
    writeFileSync(join(folder, "cairn.sqlite"), "");
    const args = line.split(" ").map((word) => (word === "FILE" ? join(folder, "backup") : word));
    const { code, err } = await runOn("24.19.0", args, { CAIRN_DATA: folder });
    expect([code, err, readdirSync(folder)]).toEqual([1, expect.stringContaining(advice), ["cairn.sqlite"]]);
  },
);

it("startCairn asks for Node 26", async () => {
  pretend("24.19.0");
  await expect(startCairn()).rejects.toThrow(advice);
});

it.each([
  ["8.17.0", false],
  ["25.9.0", false],
  ["26.0.0", true],
  ["100.0.0", true],
])("Node %s can run Cairn: %s", (version, can) => {
  pretend(version);
  expect(nodeProblem() === undefined).toBe(can);
});
