// tags: nightly
/** `cairn-client` in an empty project, from its tarball. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { beforeAll, expect, it } from "vitest";
import manifest from "../../../client/package.json" with { type: "json" };
import { useService } from "../../support/service.ts";
import { isFull } from "../../support/suite/size.ts";
import { compile, moduleSystems } from "./compile.ts";
import { copyRepository, jest, linters, Project, useFolder } from "./project.ts";

const folder = useFolder();
const service = useService();
const project = new Project(join(folder, "project"));
let tarball: string;

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  tarball = await copy.pack("--workspace=cairn-client");
  await project.install("--legacy-peer-deps", tarball, jest, ...(isFull ? linters : []));
  project.env.CAIRN_URL = service.baseUrl;
});

const roundTrip = `async function roundTrip(body) {
  const queue = new Cairn().queue(crypto.randomUUID());
  await queue.declare();
  await queue.send(body);
  for await (const delivery of queue.deliveries()) {
    await delivery.accept();
    return delivery.body;
  }
}`;

const program = `import { Cairn } from "cairn-client";
import { withPostgres } from "cairn-client/postgres";
${roundTrip}
roundTrip(typeof withPostgres).then(console.log);`;

it("the client works from its built files alone", async () => {
  project.write("send.mjs", program);

  expect(await project.run("node", "send.mjs")).toBe("function\n");
  const files = readdirSync(join(project.folder, "node_modules/cairn-client"));
  expect(files.sort()).toEqual(["LICENSE", "README.md", "dist", "package.json"]);
});

it.each([
  ["cjs", "bundle.cjs"],
  ["esm", "bundle.mjs"],
] as const)("the client works in a bundle of the format %s", async (format, name) => {
  const outfile = join(folder, name);
  const stdin = { contents: program, resolveDir: project.folder };
  const { warnings } = await build({ stdin, outfile, format, bundle: true, minify: true, platform: "node" });

  expect(warnings).toEqual([]);
  expect(await project.run("node", outfile)).toBe("function\n");
});

const entries = Object.keys(manifest.exports).map((path) => join(manifest.name, path));

it.each(entries)("import and require of %s give the same values", async (name) => {
  expect(await project.hasOneCopyOf(name)).toBe(true);
});

it("it works in Jest without settings", async () => {
  project.write(
    "app.test.js",
    `const { Cairn } = require("cairn-client");
    ${roundTrip}
    test("JSON", async () => expect(await roundTrip({ a: [1] })).toStrictEqual({ a: [1] }));
    test("bytes", async () => expect([...(await roundTrip(Buffer.from([0, 255])))]).toEqual([0, 255]));`,
  );
  const report = await project.npx("jest", "--json", "--testTimeout=120000", `--cacheDirectory=${folder}/jest`);

  expect(JSON.parse(report)).toMatchObject({ numPassedTests: 2 });
});

it.each(moduleSystems)(
  "its types are found with module %s and moduleResolution %s",
  (module, moduleResolution, file) => {
    project.write(
      file,
      `${entries.map((name, i) => `export * as entry${i} from "${name}";`).join("\n")}
    import { Cairn } from "cairn-client";
    // @ts-expect-error
    new Cairn().queue<number>("q").send("text");`,
    );

    expect(compile(project, [file], { module, moduleResolution, noEmit: true, ignoreDeprecations: "6.0" })).toBe("");
  },
);

if (isFull)
  it("publint and arethetypeswrong find nothing", async () => {
    expect(await project.npx("publint", "--strict", tarball)).toContain("All good!");
    // It fails for any problem of a resolution that the profile has.
    expect(await project.npx("attw", tarball, "--profile", "node16")).toContain("🟢");
  });
