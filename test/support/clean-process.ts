/** Test files share a process: each must leave it as it found it. */
import * as fc from "fast-check";
import { afterAll, aroundAll, vi } from "vitest";
import { removeAssemblies } from "./suite/assemblies.ts";
// A module that imports `setTimeout` keeps the one that it found, so these two must have replaced it before any is loaded.
import { withoutLeftovers } from "./suite/leftovers.ts";
import "../simulation/scheduler/virtual.ts";

// A rare failure would refuse someone else's change. Another SEED tests other values.
fc.configureGlobal({ seed: Number(process.env.SEED ?? 1) });

const environment = { ...process.env };
/** A service changes it when it opens a data folder. */
const umask = process.umask();

/** Not a test's spy. */
const { warn } = console;
let isFileOver = false;
// Many tests provoke Cairn's warnings. Node would print each, but vitest prints what the console gets only if the test fails.
process.removeAllListeners("warning").on("warning", (warning: Error & { code?: string }) => {
  const line = warning.code ? `[${warning.code}] ${warning}` : String(warning);
  if (warning.name !== "CairnWarning") process.stderr.write(`${line}\n`);
  // vitest fails the run if a line is still on its way when it closes the file.
  else if (!isFileOver) warn(line);
});

aroundAll((runFile) => withoutLeftovers(runFile));

afterAll(() => {
  isFileOver = true;
  vi.restoreAllMocks();
  vi.useRealTimers();
  if (process.umask() !== umask) process.umask(umask);
  for (const name of Object.keys(process.env)) if (!(name in environment)) delete process.env[name];
  Object.assign(process.env, environment);
  removeAssemblies();
});
