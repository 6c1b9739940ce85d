/** Bundles the command line into `dist/`, so that the packed command needs no other package. */
import { rmSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { builtConsole } from "../console/build.ts";

const dist = fileURLToPath(new URL("dist/", import.meta.url));

rmSync(dist, { recursive: true, force: true });
await build({
  entryPoints: [fileURLToPath(new URL("cairn.ts", import.meta.url))],
  outdir: dist,
  bundle: true,
  splitting: true,
  minify: true,
  platform: "node",
  target: "node26",
  format: "esm",
  mainFields: ["module", "main"],
  plugins: [builtConsole],
  logLevel: "warning",
});
