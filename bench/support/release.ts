import { execFileSync } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));

const SOURCES = ["cdk", "client", "lambdas", "local", "shared", "package.json", "tsconfig.json", "README.md"];

/**
 * Puts the sources of a release into an empty folder, with the installed packages. Returns a function that imports one of its files.
 * The development dependency `@aws-sdk/client-cloudformation` is only for those sources.
 */
export const checkOut = (
  commit: string,
  folder: string,
  more: readonly string[] = [],
): (<Module>(file: string) => Promise<Module>) => {
  const archive = join(folder, "sources.tar");
  try {
    execFileSync("git", ["archive", "--output", archive, commit, ...SOURCES, ...more], { cwd: root, stdio: "pipe" });
  } catch (cause) {
    throw new Error(`commit ${commit} is needed: use a clone of the repository, and git fetch --unshallow`, { cause });
  }
  execFileSync("tar", ["xf", archive], { cwd: folder });
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
  return (file) => import(pathToFileURL(join(folder, file)).href);
};
