// tags: nightly
import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";

const patient = { timeout: 240_000, interval: 500 };

it("the demo serves the console of a shop whose workers run, until Ctrl-C", { timeout: 300_000 }, async () => {
  const child = spawn(process.execPath, ["examples/lines/demo.ts", "--console"]);
  const exited = once(child, "exit");
  onTestFinished(() => void child.kill());
  let said = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (said += text));
  await expect.poll(() => child.exitCode !== null || said.includes("Ctrl-C"), patient).toBe(true);
  expect(said).toContain("The console is at");
  const url = String(/at (\S+)\/console/.exec(said)?.[1]);
  expect(await (await fetch(`${url}/console`)).text()).toContain("<title>Cairn");

  const cairn = new Cairn({ url });
  const { at } = await cairn.queue("dead-letters").summary();
  expect(await cairn.queue("dead-letters").redrive({ where: { text: "currency" } })).toMatchObject({ redriven: 4 });
  const done = async () => (await Array.fromAsync(cairn.queue("payments").runs({ outcome: "done", since: at }))).length;
  await expect.poll(done, patient).toBeGreaterThanOrEqual(4);

  child.kill("SIGINT");
  expect(await exited).toEqual([0, null]);
});
