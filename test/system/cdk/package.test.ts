// tags: slow
import { execFileSync } from "node:child_process";
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { routes } from "../../../shared/api/routes.ts";
import type { Resource } from "./synthesized.ts";

const repository = fileURLToPath(new URL("../../../", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "cairn-cdk-"));
const app = join(folder, "app");
afterAll(() => rmSync(folder, { recursive: true }));

/** The apps of docs/operations/deploying.md. */
const examples = blocks(page("docs/operations/deploying.md")).flatMap(({ language, lines }) =>
  language === "ts" ? [lines] : [],
);

/** Fails if cdk-nag finds anything. */
const checked = [
  'import { Validations } from "aws-cdk-lib";',
  'import { AwsSolutionsChecks } from "cdk-nag";',
  "Validations.of(app).addPlugins(new AwsSolutionsChecks(app));",
];

// An empty CDK app has neither this repository nor esbuild. It is CommonJS, like the one that `cdk init` creates.
beforeAll(() => {
  const modules = join(app, "node_modules");
  mkdirSync(join(modules, "cairn-cdk"), { recursive: true });
  execFileSync("tar", ["xzf", packed(), "--strip-components=1", "-C", join(modules, "cairn-cdk")]);
  for (const dependency of ["aws-cdk-lib", "constructs", "cdk-nag", "@types"]) {
    symlinkSync(join(repository, "node_modules", dependency), join(modules, dependency));
  }
  for (const [i, lines] of examples.entries()) writeFileSync(join(app, `${i}.ts`), [...lines, ...checked].join("\n"));
  const options = ["--module", "nodenext", "--target", "es2022", "--strict", "--skipLibCheck", "--types", "node"];
  const files = examples.map((_, i) => `${i}.ts`);
  const tsc = join(repository, "node_modules/typescript/bin/tsc");
  execFileSync(process.execPath, [tsc, ...options, ...files], { cwd: app, stdio: "inherit" });
});

/** Packs a copy of the sources, because other tests use the folder in which the package is built. */
function packed(): string {
  const copy = join(folder, "repository");
  for (const name of ["cdk", "lambdas", "scripts", "shared", "client", "package.json", "tsconfig.json"]) {
    cpSync(join(repository, name), join(copy, name), { recursive: true, filter: (path) => !path.endsWith("/dist") });
  }
  symlinkSync(join(repository, "node_modules"), join(copy, "node_modules"));
  const PATH = [dirname(process.execPath), process.env.PATH].join(delimiter);
  const env = { ...process.env, PATH };
  const output = execFileSync("npm", ["pack", "--json"], { cwd: join(copy, "cdk"), env, encoding: "utf8" });
  const [{ filename }] = JSON.parse(output.slice(output.indexOf("[\n")));
  return join(copy, "cdk", filename);
}

/** The resources of an example by type, after a synthesis without findings. */
function synthesize(example: number): ReadonlyMap<string, readonly Resource[]> {
  const output = join(app, `out-${example}`);
  const env = { ...process.env, CDK_OUTDIR: output };
  execFileSync(process.execPath, [`${example}.js`], { cwd: app, env, stdio: "pipe" });
  const { Resources } = JSON.parse(readFileSync(join(output, "Messages.template.json"), "utf8"));
  return Map.groupBy(Object.values<Resource>(Resources), ({ Type }) => Type);
}

test("an empty CDK app with the default options is synthesized, and cdk-nag finds nothing", () => {
  const resources = synthesize(0);

  expect(resources.get("AWS::DynamoDB::GlobalTable")).toHaveLength(1);
  expect(resources.get("AWS::ApiGatewayV2::Route")).toHaveLength(routes.length);
  expect(globSync("out-0/asset.*/api/commit.mjs", { cwd: app })).toHaveLength(1);
});

test("the same app with an existing table, a key, tokens and a domain, too", () => {
  const resources = synthesize(1);

  expect(resources.get("AWS::DynamoDB::GlobalTable")).toBeUndefined();
  expect(resources.get("AWS::KMS::Key")).toBeUndefined();
  expect(resources.get("AWS::SQS::Queue")?.[0]?.Properties.KmsMasterKeyId).toMatch(/^arn:aws:kms:/);
  for (const type of ["AWS::ApiGatewayV2::Authorizer", "AWS::ApiGatewayV2::DomainName"]) {
    expect(resources.get(type), type).toHaveLength(1);
  }
});
