// When another project installs this repository from a git URL, npm runs `prepare` and not `prepack`. It also runs `prepare` after
// each installation in a clone, which runs its sources and may lack the build tools.
import { spawnSync } from "node:child_process";

const { npm_config_local_prefix: project, npm_config_global: global, npm_command: command } = process.env;
const isOwnInstallation = project === process.cwd() && global !== "true" && command !== "link";

if (!isOwnInstallation) {
  const { status } = spawnSync(process.execPath, ["scripts/setup.mjs", "scripts/build/server.ts"], {
    stdio: "inherit",
  });
  process.exitCode = status ?? 1;
}
