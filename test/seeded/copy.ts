import { cpSync, lstatSync, mkdirSync, readdirSync, realpathSync, symlinkSync } from "node:fs";
import { basename, join, relative } from "node:path";

const notCopied = new Set([
  ".cache",
  ".git",
  "node_modules",
  "dist",
  "cdk.out",
  ".cairn",
  "coverage",
  "reports",
  ".stryker-tmp",
]);

/** Tools write to these, so the copy gets its own. */
const caches = /^\.(cache|vite)/;

/** Copies a working tree with its uncommitted changes, and links its packages. */
export const copyTree = (root: string, copy: string): void => {
  cpSync(root, copy, { recursive: true, filter: (path) => path === root || !notCopied.has(basename(path)) });
  mkdirSync(join(copy, "node_modules"));
  for (const name of readdirSync(join(root, "node_modules")).filter((name) => !caches.test(name))) {
    const path = join(root, "node_modules", name);
    const target = relative(realpathSync(root), realpathSync(path));
    // Otherwise, a program that imports the client by its name would get the one without the bug.
    const isWorkspace = lstatSync(path).isSymbolicLink() && !/^(\.\.|node_modules)/.test(target);
    symlinkSync(isWorkspace ? join(copy, target) : path, join(copy, "node_modules", name));
  }
};
