import { rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { bundleFunctions } from "./bundle.ts";

const dist = fileURLToPath(new URL("dist/", import.meta.url));

rmSync(dist, { recursive: true, force: true });
await bundleFunctions();
// Most CDK apps are CommonJS, and can't import ES modules on every version of Node and TypeScript.
await build({
  entryPoints: [fileURLToPath(new URL("index.ts", import.meta.url))],
  outfile: `${dist}index.js`,
  bundle: true,
  external: ["aws-cdk-lib", "constructs"],
  platform: "node",
  target: "node26",
  format: "cjs",
  define: { "import.meta.url": "moduleUrl" },
  banner: { js: 'const moduleUrl = require("node:url").pathToFileURL(__filename).href;' },
  logLevel: "warning",
});
writeFileSync(`${dist}package.json`, '{ "type": "commonjs" }\n');
