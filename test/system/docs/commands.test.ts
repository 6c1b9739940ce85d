// tags: nightly
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { page, section } from "../../../scripts/docs/markdown.ts";
import { unique } from "../../support/names.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { type Shell, startShell } from "./shell.ts";
import { answerOf, stepsOf } from "./steps.ts";

const tour = page("docs/protocol/http-api.md");

describe("the commands of docs/protocol/http-api.md", () => {
  /** Replaces the names of the page by unique ones, because other tests may use the same table. */
  const names = new Map<string, string>();
  let dataDir = "";
  let shell: Shell;

  beforeAll(async () => {
    const port = String(await freePort());
    names.set("127.0.0.1:8080", `127.0.0.1:${port}`);
    names.set("orders", unique("orders"));
    names.set("6f7264657273", Buffer.from(unique("x")).toString("hex"));
    dataDir = await mkdtemp(join(tmpdir(), "cairn-readme-"));
    shell = await startShell({ CAIRN_DATA: dataDir, PORT: port });
  });

  afterAll(async () => {
    await shell.end();
    await rm(dataDir, { recursive: true, force: true });
  });

  const here = (text: string) => [...names].reduce((changed, [there, own]) => changed.replaceAll(there, own), text);
  const there = (text: string) => [...names].reduce((changed, [its, own]) => changed.replaceAll(own, its), text);

  it("returns the responses of the page, also after the kill", async () => {
    const steps = ["Send, receive, accept", "Prepare a transaction, and kill the server"].flatMap((title) =>
      stepsOf(section(tour, title), speaks),
    );
    expect(steps.filter(({ command, says }) => speaks(command) && says === undefined)).toEqual([]);
    expect(steps.map(({ command }) => command)).toContain("kill -9 %1");
    for (const { command, says = "" } of steps) {
      const isStart = command === "npm start &";
      const said = there(await shell.type(here(command), isStart ? here(says) : undefined));
      if (says.includes("…")) expect(answerOf(said), command).toMatchObject(partOf(says));
      else if (says.startsWith("{")) expect(branchesOf(said), command).toEqual(branchesOf(says));
      else expect(said, command).toContain(says);
    }
  });
});

const speaks = (command: string): boolean => /^(curl|npm start)/.test(command);

/** The JSON of a response without its times, and without branches of other tests. */
function branchesOf(text: string): unknown {
  const answer = answerOf(text) as { branches?: { xid: string }[] };
  const { branches } = answer;
  return branches === undefined
    ? answer
    : { ...answer, branches: branches.filter(({ xid }) => xid.includes("6f7264657273")) };
}

/** The JSON of the page without what `…` stands for. */
const partOf = (says: string): object => JSON.parse(says.replaceAll(/"\w+":"…",?|,?…/g, ""));
