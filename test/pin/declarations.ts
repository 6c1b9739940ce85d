/** The declarations that the client's import paths reach, as one file that maps each path to its text. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import ts from "typescript";
import { type Files, gzip } from "./files.ts";

export function declarationFiles(sources: string, outDir: string): Files {
  const tsc = join(sources, "node_modules/typescript-7/bin/tsc");
  const client = join(sources, "client");
  execFileSync(process.execPath, [tsc, "--project", client, "--outDir", outDir, "--removeComments"], {
    stdio: "inherit",
  });
  const { exports } = JSON.parse(readFileSync(join(client, "package.json"), "utf8"));
  const entries = Object.values<{ readonly "cairn-source"?: string }>(exports).flatMap(
    (path) => path["cairn-source"] ?? [],
  );
  const reached = new Set(entries.map((entry) => declarationOf(posix.relative("src", entry))));
  const files: Record<string, string> = {};
  for (const name of reached) {
    const text = readFileSync(join(outDir, name), "utf8");
    files[name] = text;
    for (const { fileName } of ts.preProcessFile(text).importedFiles) {
      if (fileName.startsWith(".")) reached.add(declarationOf(posix.join(posix.dirname(name), fileName)));
    }
  }
  const sorted = Object.keys(files).toSorted();
  return { "client.json.gz": gzip(JSON.stringify(files, sorted)) };
}

const declarationOf = (module: string): string => module.replace(/\.[jt]s$/, ".d.ts");
