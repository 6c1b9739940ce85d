/** Runs `functions.py` on a version of the Python package: a release's when it is pinned, and today's in the tests. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { programOf } from "../../support/needs/python.ts";

interface Places {
  /** The folder that has the package. */
  readonly sources: string;
  readonly url: string;
  readonly database: string;
}

export const runFunctions = ({ sources, url, database }: Places, ...args: readonly string[]): Promise<unknown> =>
  promisify(execFile)(programOf("newest"), ["-B", join(import.meta.dirname, "functions.py"), ...args], {
    env: { PYTHONPATH: sources, CAIRN_URL: url, DATABASE_URL: database },
    timeout: 100_000,
  });
