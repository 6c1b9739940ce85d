// tags: nightly
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, it } from "vitest";
import { hasDynoxide } from "../../support/needs/dynoxide.ts";
import { isFull } from "../../support/suite/size.ts";

const hasDynamodb = hasDynoxide();

/** The tour must ignore the variable, which names a user's store. */
const tour = async (...args: string[]) => {
  const env = { ...process.env, CAIRN_DATABASE: "not a URL" };
  return (await promisify(execFile)(process.execPath, ["examples/tour/tour.ts", ...args], { env })).stdout;
};

it.runIf(hasDynamodb)("the tour plays the four designs on a DynamoDB API", async () => {
  const output = await tour();

  expect(output.match(/(?<=^=== \w.+ \(QPID-)\d+/gm)).toEqual(["2420", "3079", "2220", "8750"]);
  expect(output).toMatch(/state: 'dirty' \}\s+The state 'dirty' is no fault/);
  expect(output).toMatch(/item TPL#\d+ \/ XID#1\.0a\.01: prepared to remove order 1, add bill 1$/m);
  expect(output.match(/^.{161,}|.*undefined.*/gm)).toBeNull();
  // A publish, one accept of three messages, and the eight sends of the burst.
  expect(output.match(/< \{ commandId: /g)).toHaveLength(10);
  expect(output.match(/^ {2}ok: /gm)).toHaveLength(19);
});

it("the tour, its service and its command import no development package, which `npm run tour` doesn't install", async () => {
  const entryPoints = ["examples/tour/tour.ts", "examples/tour/crash.ts", "local/start.ts", "cli/cairn.ts"];
  const only = { bundle: true, write: false, metafile: true, outdir: "unused" } as const;
  const { metafile } = await build({ ...only, entryPoints, platform: "node", format: "esm", packages: "external" });
  const imports = Object.values(metafile.inputs).flatMap((file) => file.imports);
  const needed = imports.filter(({ kind }) => kind === "import-statement").map(({ path }) => `node_modules/${path}/`);
  const { packages } = JSON.parse(await readFile("package-lock.json", "utf8"));
  const development = Object.keys(packages).filter((path) => packages[path].dev || packages[path].peer);

  expect(needed).toContain("node_modules/@aws-sdk/client-dynamodb/");
  expect(development.filter((folder) => needed.some((path) => path.startsWith(`${folder}/`)))).toEqual([]);
});

if (isFull || !hasDynamodb)
  it("the tour says what it leaves out on SQLite", async () => {
    const output = await tour("--sqlite");

    expect(output).toContain("leaves out the table's items and the comparison of stores");
    expect(output.match(/^ {2}ok: /gm)).toHaveLength(12);
  });
