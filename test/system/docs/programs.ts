/** The manual's programs. A block of code is a program if it is JavaScript, imports Cairn, or begins with its file's name. Other blocks are excerpts. */
import { execFile, type PromiseWithChild } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll } from "vitest";
import { blocks } from "../../../scripts/docs/markdown.ts";
import { compileCache } from "../cli/cairn.ts";

interface Program {
  readonly code: string;
  readonly language: string;
  readonly file: string | undefined;
  /** The block of text below it, if there is one. */
  readonly output: string;
}

export const programsIn = (markdown: string): readonly Program[] =>
  blocks(markdown).flatMap(({ language, lines }, i, all) => {
    const code = lines.join("\n");
    const file = /^\/\/ (\S+\.ts)\n/.exec(code)?.[1];
    const isWhole = file !== undefined || code.includes(' from "cairn-');
    if (language !== "js" && !(language === "ts" && isWhole)) return [];
    const next = all[i + 1];
    return { code, language, file, output: next?.language === "text" ? `${next.lines.join("\n")}\n` : "" };
  });

/** Rejects unless the program ends with the code 0. */
export function runProgram(code: string, env: object = {}): PromiseWithChild<{ stdout: string; stderr: string }> {
  const flags = ["--conditions=cairn-source", "--input-type=module-typescript", "--eval", code];
  return promisify(execFile)(process.execPath, flags, { env: { ...process.env, ...compileCache, ...env } });
}

/** The folder of a project that has the packages of this repository, and the repository itself as `cairn-server`. */
export function useProject(): string {
  const repository = join(import.meta.dirname, "../../..");
  const outer = mkdtempSync(join(tmpdir(), "cairn-manual-"));
  afterAll(() => rmSync(outer, { recursive: true }));
  symlinkSync(join(repository, "node_modules"), join(outer, "node_modules"));
  const project = join(outer, "app");
  mkdirSync(join(project, "node_modules"), { recursive: true });
  symlinkSync(repository, join(project, "node_modules/cairn-server"));
  return project;
}
