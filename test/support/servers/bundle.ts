/** A program as one file with its packages, because finding and loading its modules takes two thirds of a start. */
import { hash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { build, type Plugin } from "esbuild";
import { replaceFile } from "../replace-file.ts";

const root = join(import.meta.dirname, "../../..");
/** Packages are found from there. */
const folder = join(root, "node_modules/.cache/bundles");

/** Modules still find files and packages from their own place. */
const inTheirPlaces: Plugin = {
  name: "in-their-places",
  setup({ onResolve, onLoad }) {
    // Few tests need these, and the folder of a release lacks them.
    onResolve({ filter: /\/(console\/build\.ts|openapi\.json)$/ }, ({ path, resolveDir }) => ({
      path: pathToFileURL(join(resolveDir, path)).href,
      external: true,
    }));
    onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      loader: "ts",
      contents: readFileSync(path, "utf8").replaceAll(/import\.meta\.(url|dirname)/g, (_, name) =>
        JSON.stringify(name === "url" ? pathToFileURL(path) : dirname(path)),
      ),
    }));
  },
};

/** Returns the file that Node can run in place of the script. Test files share it until one of its sources changes. */
export async function bundleOf(script: string): Promise<string> {
  const file = join(folder, `${hash("sha1", script)}.mjs`);
  const stamps = `${file}.json`;
  if (existsSync(stamps) && isUnchanged(JSON.parse(readFileSync(stamps, "utf8")))) return file;

  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    entryPoints: [script],
    bundle: true,
    write: false,
    metafile: true,
    platform: "node",
    format: "esm",
    mainFields: ["module", "main"],
    external: ["fauxqs"],
    // A script may ask whether it is the one that was started.
    banner: { js: `process.argv[1] = ${JSON.stringify(script)};` },
    plugins: [inTheirPlaces],
    logLevel: "error",
  });
  const sources = [import.meta.filename, ...Object.keys(metafile.inputs).map((path) => join(root, path))];
  mkdirSync(folder, { recursive: true });
  replaceFile(file, outputFiles[0]?.text ?? "");
  replaceFile(stamps, JSON.stringify(sources.map((path) => [path, changedAt(path)])));
  return file;
}

const changedAt = (path: string): number => statSync(path, { throwIfNoEntry: false })?.ctimeMs ?? 0;

const isUnchanged = (stamps: readonly [string, number][]): boolean =>
  stamps.every(([path, atMs]) => changedAt(path) === atMs);
