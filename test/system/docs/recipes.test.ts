// tags: nightly
import { expect, it } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { runProgram } from "./programs.ts";

const postgres = usePostgres("fsync=on");

const recipes = page("docs/guides/recipes.md")
  .split("\n## ")
  .slice(1)
  .map((section) => {
    const [code = "", output = ""] = blocks(section).map(({ lines }) => `${lines.join("\n")}\n`);
    return { title: section.slice(0, section.indexOf("\n")), code, output };
  });

const run = (code: string) => runProgram(code, postgres.env);

/** Runs the recipe that has this text, with another in its place. */
const runWith = async (text: string, replacement: string): Promise<string> => {
  const recipe = recipes.find(({ code }) => code.includes(text));
  if (recipe === undefined) throw new Error(`no recipe has the text ${text}`);
  return (await run(recipe.code.replace(text, replacement))).stdout;
};

const programs = recipes.filter(({ output }) => output !== "");

it.each(programs)("the recipe $title prints what is below it, and ends on its own", async ({ code, output }) => {
  expect(await run(code)).toEqual({ stdout: output, stderr: "" });
});

it("each step of the workflow sends the next one", async () => {
  const { stdout } = await run(`
    import { openCairn } from "cairn-server";
    import pg from "pg";
    const [pool, finished] = [new pg.Pool(), Promise.withResolvers()];
    const { cairn, db } = await openCairn(pool);
    const videos = await cairn.queue("videos").declare();
    function runStep(tx, video, step) {
      console.log(step, video);
      if (step === "publish") finished.resolve();
    }
    ${recipes.find(({ code }) => code.includes("runStep("))?.code ?? expect.unreachable()}
    await finished.promise;
    await cairn.stop();
    await pool.end();`);
  expect(stdout).toBe("download 7\nencode 7\npublish 7\n");
});

it("the runs of an interval are due at different multiples of it", async () => {
  const times = (await runWith('"polling the inbox"', "String(body.dueMs)")).split("\n", 3).map(Number);
  expect([...new Set(times)].map((ms) => ms % 1_500)).toEqual([0, 0, 0]);
});
