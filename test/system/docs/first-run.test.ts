// tags: slow needs-time
/** The main job, on any machine: this file needs no PostgreSQL. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { readme } from "../../support/readme.ts";

const run = promisify(execFile);

it("the README prints the program that `npm run first` runs", () => {
  expect(`${readme.printed}\n`).toBe(page("examples/first.ts"));
});

it("`npm run first` prints the README's receipt", async () => {
  const { stdout } = await run("npm", ["run", "--silent", "first"]);

  expect(stdout).toBe(readme.output);
});

it("the program prints nothing else, and leaves no timer that would delay its end", async () => {
  const timers = 'console.log(process.getActiveResourcesInfo().filter((kind) => kind === "Timeout"));';
  const args = [
    "--conditions=cairn-source",
    "--input-type=module-typescript",
    "--eval",
    `${readme.printed}\n${timers}`,
  ];

  expect(await run(process.execPath, args)).toEqual({ stdout: `${readme.output}[]\n`, stderr: "" });
});
