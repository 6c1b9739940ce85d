// Builds the client: `node scripts/build/client.mjs <folder> [its name in imports]`.
//
// The code exists once, as CommonJS in `cjs/`, and the ES modules only export it again. So a process that both imports and requires
// the client has one `CairnError`. The types exist twice, because an adapter must see its ORM's types in the format of its user.
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, posix, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { transformSync } from "esbuild";

const require = createRequire(import.meta.url);
const client = fileURLToPath(new URL("../../client/", import.meta.url));
const dist = resolve(process.argv[2]);

rmSync(dist, { recursive: true, force: true });
const tsc = join(require.resolve("typescript-7/package.json"), "../bin/tsc");
execFileSync(process.execPath, [tsc, "--project", client, "--outDir", dist], { stdio: "inherit" });
write("cjs/package.json", '{ "type": "commonjs" }\n');

for (const file of readdirSync(dist, { recursive: true }).filter((file) => file.endsWith(".d.ts"))) {
  const name = file.replace(/\.d\.ts$/, "");
  const types = readFileSync(join(dist, file), "utf8").replaceAll(
    'from "cairn-client',
    `from "${process.argv[3] ?? "cairn-client"}`,
  );
  write(file, types);
  write(`cjs/${file}`, types);
  write(`cjs/${name}.js`, commonJsOf(readFileSync(join(client, "src", `${name}.ts`), "utf8")));
}

for (const { "cairn-source": source } of Object.values(require("../../client/package.json").exports)) {
  const file = posix.relative("src", source).replace(/\.ts$/, ".js");
  const names = Object.keys(require(join(dist, "cjs", file))).join(", ");
  const target = posix.relative(posix.dirname(file), `cjs/${file}`).replace(/^cjs/, "./cjs");
  write(file, `export { ${names} } from "${target}";\n`);
}

/** @param {string} source */
function commonJsOf(source) {
  // The client also runs outside Node, such as on Cloudflare Workers.
  const { code } = transformSync(source, { loader: "ts", format: "cjs", platform: "node", target: "es2022" });
  // In a user's bundle that is an ES module, `require` can't load the modules of Node.
  // The fake timers of `node:test` replace the members of the timers' modules. Like an `import`, a copy keeps the real ones.
  return code
    .replaceAll(/require\("node:timers[/\w]*"\)/g, "{ ...$& }")
    .replaceAll(/require\(("node:[\w/]+")\)/g, "process.getBuiltinModule($1)");
}

/**
 * Also points relative imports at the built files.
 * @param {string} file
 * @param {string} text
 */
function write(file, text) {
  mkdirSync(dirname(join(dist, file)), { recursive: true });
  writeFileSync(join(dist, file), text.replaceAll(/("\.\.?\/[\w./-]+)\.ts"/g, '$1.js"'));
}
