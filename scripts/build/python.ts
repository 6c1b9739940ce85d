/**
 * Bundles the command and the child of `cairn-worker --serve` into the given folder, for the wheel `cairn-jobs-server`. A Python user
 * has no npm packages, so the bundles have all that they need, with the drivers and with the licences of their parts.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "esbuild";
import { builtConsole } from "../../console/build.ts";

if (!process.argv[2]?.endsWith("bundle")) throw new Error("run `pip wheel ./python ./python/server` instead");
const outdir = resolve(process.argv[2]);
process.chdir(fileURLToPath(new URL("../../", import.meta.url)));
rmSync(outdir, { recursive: true, force: true });

/** Each driver has a file of its own, so that a process loads only the one that it uses. */
const bundledDrivers: Plugin = {
  name: "bundled-drivers",
  setup: ({ onLoad }) =>
    onLoad({ filter: /local[\\/]driver\.ts$/ }, () => ({
      contents: `import { createRequire } from "node:module";
        export const loadDriver = (entry) => createRequire(import.meta.url)("./" + entry.split("/")[0] + ".cjs");`,
    })),
};

// Names stay, because logs show them in stacks.
const common = {
  absWorkingDir: process.cwd(),
  outdir,
  bundle: true,
  minifyWhitespace: true,
  metafile: true,
  platform: "node",
  target: "node26",
  logLevel: "warning",
} as const;

const results = await Promise.all([
  build({
    ...common,
    entryPoints: { cairn: "cli/cairn.ts", "worker-service": "local/worker-service.ts" },
    outExtension: { ".js": ".mjs" },
    format: "esm",
    splitting: true,
    mainFields: ["module", "main"],
    plugins: [builtConsole, bundledDrivers],
  }),
  build({
    ...common,
    entryPoints: { pg: "node_modules/pg/lib/index.js", mysql2: "node_modules/mysql2/promise.js" },
    outExtension: { ".js": ".cjs" },
    format: "cjs",
    external: ["pg-native"],
  }),
]);

const inputs = results.flatMap(({ metafile }) => Object.keys(metafile.inputs));
const packages = new Set(inputs.flatMap((path) => /.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
writeFileSync(join(outdir, "LICENSES.txt"), [...packages].toSorted().map(noticeOf).join("\n\n"));

function noticeOf(folder: string): string {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  const texts = files.map((file) => readFileSync(join(folder, file), "utf8"));
  return [`===== ${name} ${version} (${license})`, ...texts].join("\n\n");
}
