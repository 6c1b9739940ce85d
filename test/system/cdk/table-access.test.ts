// tags: nightly
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { describe, expect, test } from "vitest";
import type { TableAccess } from "../../../shared/api/route.ts";
import { routes } from "../../../shared/api/routes.ts";
import { consumers, schedules } from "../../../shared/resources.ts";

// The rehearsal finds a permission that its calls lack. It finds none that is needless, or needed only by rare work, such as
// the repair that a GET may make. So these tests compare the permissions of each handler with the calls in its bundle.

const root = fileURLToPath(new URL("../../../", import.meta.url));
const writing = /\bstore\d*\.(commit|incrementCounter)\(/g;
const reading = /\bstore\d*\.(read|readAll|query)\(/;
const sending = /\bcommandQueue\d*\.send\(/g;

/** The health check only opens a call, so its code is in every bundle. */
const everywhere = (await verbsInBundles({ health: "lambdas/health.ts" })).get("health") ?? "";

/** Whether a bundle has more such calls than the health check's. */
const makes = (verbs: string, calls: RegExp): boolean =>
  (verbs.match(calls)?.length ?? 0) > (everywhere.match(calls)?.length ?? 0);

/** The table access that the code in the bundle needs. */
const neededBy = (verbs: string): TableAccess => {
  if (makes(verbs, writing)) return "write";
  const hasOwnCode = verbs.split("\n").some((line) => !everywhere.includes(line));
  return hasOwnCode && reading.test(verbs) ? "read" : "none";
};

/** The code of shared/broker/ that the bundler includes for each handler. */
async function verbsInBundles(entries: Readonly<Record<string, string>>): Promise<ReadonlyMap<string, string>> {
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: Object.entries(entries).map(([out, file]) => ({ in: file, out })),
    outdir: "bundles",
    bundle: true,
    write: false,
    platform: "node",
    format: "esm",
    packages: "external",
  });
  // The bundler writes a comment with the file's name before its code.
  const verbsIn = (text: string) =>
    text.split(/^(?=\/\/ \S+\.ts$)/m).filter((part) => part.startsWith("// shared/broker/"));
  return new Map(
    outputFiles.map(({ path, text }) => [
      path.slice(`${root}bundles/`.length, -".js".length),
      verbsIn(text).join("\n"),
    ]),
  );
}

const ofLambdas = (lambdas: Iterable<string>) =>
  verbsInBundles(Object.fromEntries([...lambdas].map((lambda) => [lambda, `lambdas/${lambda}.ts`])));

describe("the permissions of a function", () => {
  test("are exactly those that the code in its bundle needs", async () => {
    const listed = new Map<string, TableAccess>([
      ...routes.map((route) => [route.lambda, route.tableAccess] as const),
      ...schedules.map((schedule) => [schedule.lambda, schedule.tableAccess] as const),
      ...consumers.map((consumer) => [consumer.lambda, "write"] as const),
    ]);
    const bundles = await ofLambdas(listed.keys());
    const needed = [...bundles].map(([lambda, verbs]) => [lambda, neededBy(verbs)] as const);

    expect(Object.fromEntries(needed)).toEqual(Object.fromEntries(listed));
  });

  test("include sending to the command queue only if its bundle does that", async () => {
    const listed = [...routes, ...schedules].filter(({ sends }) => sends).map(({ lambda }) => lambda);
    const all = [...routes, ...schedules, ...consumers].map(({ lambda }) => lambda);
    const senders = [...(await ofLambdas(all))].filter(([, verbs]) => makes(verbs, sending)).map(([lambda]) => lambda);

    expect(senders.sort()).toEqual([...listed, ...consumers.map(({ lambda }) => lambda)].sort());
  });
});
