import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, join } from "node:path";
import { build, type Plugin } from "esbuild";

/** The texts of the console's files, by name. */
export async function consoleFiles(): Promise<Readonly<Record<string, string>>> {
  const licence = join(createRequire(import.meta.url).resolve("preact/package.json"), "../LICENSE");
  const { outputFiles } = await build({
    absWorkingDir: import.meta.dirname,
    entryPoints: ["app/index.html", "app/icon.svg", "app/main.tsx", "app/style.css"],
    loader: { ".html": "copy", ".svg": "copy" },
    outdir: "dist",
    write: false,
    bundle: true,
    minify: true,
    format: "esm",
    footer: { js: `/* This file contains Preact:\n${readFileSync(licence, "utf8")}*/` },
  });
  return Object.fromEntries(outputFiles.map(({ path, text }) => [basename(path), text]));
}

/** Replaces this module with its result, so that a package needs neither esbuild nor Preact. */
export const builtConsole: Plugin = {
  name: "built-console",
  setup: ({ onLoad }) =>
    onLoad({ filter: /console[\\/]build\.ts$/ }, async () => ({
      contents: `export const consoleFiles = async () => (${JSON.stringify(await consoleFiles())});`,
    })),
};
