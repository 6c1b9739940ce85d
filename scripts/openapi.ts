import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { callsOf, roles } from "../cdk/authorization.ts";
import { routes } from "../shared/api/routes.ts";
import { clientSchemas, openApiDocument } from "./openapi/document.ts";
import { typesOf } from "./openapi/types.ts";

const root = fileURLToPath(new URL("../", import.meta.url));

/** For teams without CDK. `Cairn.grant` makes the same policies. */
const policies = Object.entries(roles).map(([role, scopes]) => {
  const Resource = callsOf(scopes).map(
    ({ method, path }) => `arn:aws:execute-api:REGION:ACCOUNT:API_ID/*/${method}${path}`,
  );
  const Statement = [{ Effect: "Allow", Action: "execute-api:Invoke", Resource }];
  return [`docs/policies/${role}.json`, JSON.stringify({ Version: "2012-10-17", Statement }, null, 2)] as const;
});

// Writes the OpenAPI document, the client's types and the IAM policies. With --check, only tests whether they are current.
const files = {
  "docs/openapi.json": JSON.stringify(openApiDocument(), null, 2),
  "client/src/api.ts": typesOf({
    ...clientSchemas(),
    Call: { enum: routes.map(({ method, path }) => `${method} ${path}`) },
  }),
  ...Object.fromEntries(policies),
};
for (const [file, text] of Object.entries(files)) {
  const fresh = formatted(file, text);
  if (!process.argv.includes("--check")) {
    writeFileSync(root + file, fresh);
  } else if (readFileSync(root + file, "utf8") !== fresh) {
    console.error(`${file} is out of date. Run: node scripts/openapi.ts`);
    process.exitCode = 1;
  }
}

function formatted(file: string, text: string): string {
  const biome = `${root}node_modules/@biomejs/biome/bin/biome`;
  const args = [biome, "format", `--stdin-file-path=${file}`];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, input: text, encoding: "utf8" });
  if (status !== 0) throw new Error(`biome could not format ${file}: ${stderr}`);
  return stdout;
}
