// tags: nightly
/** `cairn-cdk` in an empty project, from its tarball. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, it } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { routes } from "../../../shared/api/routes.ts";
import type { Resource } from "../cdk/synthesized.ts";
import { compile, moduleSystems } from "./compile.ts";
import { copyRepository, jest, linters, Project, repository, useFolder } from "./project.ts";

const folder = useFolder();
const project = new Project(join(folder, "project"));
let tarball: string;

beforeAll(async () => {
  const copy = await copyRepository(join(folder, "cairn"));
  tarball = await copy.pack("--workspace=cairn-cdk");
  await project.install("--legacy-peer-deps", tarball, jest, ...linters);
  project.borrow("aws-cdk-lib", "constructs", "cdk-nag");
});

it("import and require give the same values", async () => {
  expect(await project.hasOneCopyOf("cairn-cdk")).toBe(true);
});

it("it works in Jest without settings", async () => {
  project.write(
    "app.test.js",
    `test("the construct", () => {
      const stack = new (require("aws-cdk-lib").Stack)();
      expect(new (require("cairn-cdk").Cairn)(stack, "Cairn").baseUrl).toMatch(/^https:/);
    });`,
  );
  const report = await project.npx("jest", "--json", "--testTimeout=120000", `--cacheDirectory=${folder}/jest`);

  expect(JSON.parse(report)).toMatchObject({ numPassedTests: 1 });
});

it.each(moduleSystems)(
  "its types are found with module %s and moduleResolution %s",
  (module, moduleResolution, file) => {
    project.write(
      file,
      `import type { CairnProps } from "cairn-cdk";
    // @ts-expect-error
    const props: CairnProps = { queueMetrics: "all" };`,
    );

    expect(compile(project, [file], { module, moduleResolution, noEmit: true, ignoreDeprecations: "6.0" })).toBe("");
  },
);

it("publint and arethetypeswrong find nothing", async () => {
  expect(await project.npx("publint", "--strict", tarball)).toContain("All good!");
  expect(await project.npx("attw", tarball)).toContain("No problems found");
});

const APP_WITH_OPTIONS = `import { App, Stack } from "aws-cdk-lib";
import { Certificate } from "aws-cdk-lib/aws-certificatemanager";
import { Key } from "aws-cdk-lib/aws-kms";
import { RetentionDays } from "aws-cdk-lib/aws-logs";
import { Cairn } from "cairn-cdk";

const app = new App();
const stack = new Stack(app, "Messages", { env: { account: "123456789012", region: "eu-west-1" } });
const certificateArn = "arn:aws:acm:eu-west-1:123456789012:certificate/1a2b3c4d";
const cairn = new Cairn(stack, "Cairn", {
  existingTable: { tableName: "restored" },
  encryptionKey: Key.fromKeyArn(stack, "Key", "arn:aws:kms:eu-west-1:123456789012:key/5e6f7a8b"),
  jwtAuthorizer: { issuer: "https://login.example.com", audience: ["cairn"] },
  customDomain: {
    domainName: "messages.example.com",
    certificate: Certificate.fromCertificateArn(stack, "Certificate", certificateArn),
  },
  logRetention: RetentionDays.ONE_YEAR,
  alarmTarget: "arn:aws:sns:eu-west-1:123456789012:on-call",
  tags: { team: "payments" },
});`;

// The project has neither this repository nor esbuild. It is CommonJS, like the one that `cdk init` creates.
describe("the app of docs/operations/deploying.md", () => {
  /** Fails if cdk-nag finds anything. */
  const checked = [
    'import { Validations } from "aws-cdk-lib";',
    'import { AwsSolutionsChecks } from "cdk-nag";',
    "Validations.of(app).addPlugins(new AwsSolutionsChecks(app));",
  ];

  beforeAll(() => {
    const ofPage = blocks(page("docs/operations/deploying.md")).find(({ lines }) =>
      lines.includes("const app = new App();"),
    );
    const examples = [ofPage?.lines.join("\n") ?? expect.unreachable("the page has no app"), APP_WITH_OPTIONS];
    for (const [i, code] of examples.entries()) project.write(`${i}.ts`, [code, ...checked].join("\n"));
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
