/** What programs can use of the Python package. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { programOf } from "../../support/needs/python.ts";
import type { PythonInterface } from "./python-breaks.ts";

/** `sources` has the folder `python`. */
export function pythonInterfaceOf(sources: string): PythonInterface {
  const args = ["-B", join(import.meta.dirname, "python_interface.py"), join(sources, "python")];
  return JSON.parse(execFileSync(programOf("newest"), args, { encoding: "utf8" }));
}
