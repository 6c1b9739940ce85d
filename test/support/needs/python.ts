import { existsSync } from "node:fs";
import { join } from "node:path";

/** Environments of conda-forge, as `.ci/pythons` installs them in the folder that `PYTHONS` names. Debian's has the oldest libraries, and `latest` has only a few. */
export type Python = "debian" | "newest" | "latest" | "lts";

export const programOf = (python: Python): string =>
  python === "debian" ? "/usr/bin/python3" : join(process.env.PYTHONS ?? "/", `python-${python}`, "bin/python");

export const hasPython = (python: Python): boolean => existsSync(programOf(python));

export const howToInstallPythons = ".ci/pythons /opt/pythons all, and set PYTHONS=/opt/pythons";
