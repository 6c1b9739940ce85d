// tags: long
/** `cairn-client` and `cairn-cdk` in an empty project, from their tarballs. */
import { globSync, readdirSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { build } from "esbuild";
import { beforeAll, describe, expect, it } from "vitest";
import manifest from "../../../client/package.json" with { type: "json" };
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { routes } from "../../../shared/api/routes.ts";
import { useService } from "../../support/service.ts";
import { isFull } from "../../support/suite/size.ts";
import type { Resource } from "../cdk/synthesized.ts";
import { compile } from "./compile.ts";
import { copyRepository, jest, linters, Project, repository, useFolder } from "./project.ts";

const folder = useFolder();
const service = useService();
const project = new Project(join(folder, "project"));
const tarballs = { client: "", cdk: "" };

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  tarballs.client = await copy.pack("--workspace=cairn-client");
  tarballs.cdk = await copy.pack("--workspace=cairn-cdk");
  await project.install("--legacy-peer-deps", tarballs.client, tarballs.cdk, jest, ...(isFull ? linters : []));
  project.borrow("aws-cdk-lib", "constructs", "cdk-nag");
  project.env.CAIRN_URL = service.baseUrl;
});

const roundTrip = `async function roundTrip(body) {
  const queue = new Cairn().queue(crypto.randomUUID());
  await queue.create();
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

it("the client works from its built files alone, on the machine's own Node, which may be as old as 20", async () => {
  project.write("send.mjs", program);
  const [ours, ...others] = (project.env.PATH ?? "").split(delimiter);
  const path = [...others, ours].join(delimiter);

  expect(await project.run("env", `PATH=${path}`, "node", "send.mjs")).toBe("function\n");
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

const entries = ["cairn-cdk", ...Object.keys(manifest.exports).map((path) => join(manifest.name, path))];

it.each(entries)("import and require of %s give the same values", async (name) => {
  expect(await project.hasOneCopyOf(name)).toBe(true);
});

it("both work in Jest without settings", async () => {
  project.write(
    "app.test.js",
    `const { Cairn } = require("cairn-client");
    ${roundTrip}
    test("JSON", async () => expect(await roundTrip({ a: [1] })).toStrictEqual({ a: [1] }));
    test("bytes", async () => expect([...(await roundTrip(Buffer.from([0, 255])))]).toEqual([0, 255]));
    test("the construct", () => {
      const stack = new (require("aws-cdk-lib").Stack)();
      expect(new (require("cairn-cdk").Cairn)(stack, "Cairn").baseUrl).toMatch(/^https:/);
    });`,
  );
  const report = await project.npx("jest", "--json", "--testTimeout=120000", `--cacheDirectory=${folder}/jest`);

  expect(JSON.parse(report)).toMatchObject({ numPassedTests: 3 });
});

it.each([
  ["commonjs", "node10", "app.ts"],
  ["node16", "node16", "app.cts"],
  ["nodenext", "nodenext", "app.mts"],
  ["esnext", "bundler", "app.ts"],
])("their types are found with module %s and moduleResolution %s", (module, moduleResolution, file) => {
  project.write(
    file,
    `${entries.map((name, i) => `export * as entry${i} from "${name}";`).join("\n")}
    import { Cairn } from "cairn-client";
    import type { CairnProps } from "cairn-cdk";
    // @ts-expect-error
    new Cairn().queue<number>("q").send("text");
    // @ts-expect-error
    const props: CairnProps = { queueMetrics: "all" };`,
  );

  expect(compile(project, [file], { module, moduleResolution, noEmit: true, ignoreDeprecations: "6.0" })).toBe("");
});

if (isFull)
  it.each(["client", "cdk"] as const)("publint and arethetypeswrong find nothing in cairn-%s", async (name) => {
    expect(await project.npx("publint", "--strict", tarballs[name])).toContain("All good!");
    expect(await project.npx("attw", tarballs[name])).toContain("No problems found");
  });

// The project has neither this repository nor esbuild. It is CommonJS, like the one that `cdk init` creates.
describe("the apps of docs/operations/deploying.md", () => {
  /** Fails if cdk-nag finds anything. */
  const checked = [
    'import { Validations } from "aws-cdk-lib";',
    'import { AwsSolutionsChecks } from "cdk-nag";',
    "Validations.of(app).addPlugins(new AwsSolutionsChecks(app));",
  ];

  beforeAll(() => {
    const examples = blocks(page("docs/operations/deploying.md")).filter(({ language }) => language === "ts");
    for (const [i, { lines }] of examples.entries()) project.write(`${i}.ts`, [...lines, ...checked].join("\n"));
    const files = examples.map((_, i) => `${i}.ts`);
    const types = { types: ["node"], typeRoots: [join(repository, "node_modules/@types")] };
    expect(compile(project, files, { module: "nodenext", target: "es2022", ...types })).toBe("");
  });

  /** The resources of an example by type, after a synthesis without findings. */
  async function synthesize(example: number): Promise<ReadonlyMap<string, readonly Resource[]>> {
    const output = join(project.folder, `out-${example}`);
    await project.run("env", `CDK_OUTDIR=${output}`, "node", `${example}.js`);
    const { Resources } = JSON.parse(readFileSync(join(output, "Messages.template.json"), "utf8"));
    return Map.groupBy(Object.values<Resource>(Resources), ({ Type }) => Type);
  }

  it("an empty CDK app with the default options is synthesized, and cdk-nag finds nothing", async () => {
    const resources = await synthesize(0);

    expect(resources.get("AWS::DynamoDB::GlobalTable")).toHaveLength(1);
    expect(resources.get("AWS::ApiGatewayV2::Route")).toHaveLength(routes.length);
    expect(globSync("out-0/asset.*/api/commit.mjs", { cwd: project.folder })).toHaveLength(1);
  });

  if (isFull)
    it("the same app with an existing table, a key, tokens and a domain, too", async () => {
      const resources = await synthesize(1);

      expect(resources.get("AWS::DynamoDB::GlobalTable")).toBeUndefined();
      expect(resources.get("AWS::KMS::Key")).toBeUndefined();
      expect(resources.get("AWS::SQS::Queue")?.[0]?.Properties.KmsMasterKeyId).toMatch(/^arn:aws:kms:/);
      for (const type of ["AWS::ApiGatewayV2::Authorizer", "AWS::ApiGatewayV2::DomainName"]) {
        expect(resources.get(type), type).toHaveLength(1);
      }
    });
});
