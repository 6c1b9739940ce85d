import { expect, it } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";

it.each([".", "client", "cdk"])("the scripts of %s/package.json need no Unix shell", (folder) => {
  const { scripts }: { scripts: Record<string, string> } = JSON.parse(page(`${folder}/package.json`));
  const commands = Object.values(scripts).flatMap((script) => script.split(" && "));

  // On Windows, npm's shell has no `exec`, no `NAME=value` before a command, no `$`, no `*` and no single quotes.
  expect(commands.filter((command) => !/^node [\w ./:=@-]+$/.test(command))).toEqual([]);
});
