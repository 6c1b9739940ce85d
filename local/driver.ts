import { createRequire } from "node:module";

/**
 * Loads a database's driver, which the user installs. npx and a global installation keep Cairn outside the project, so this looks
 * in the project, too. `missing` gets the words that follow "needs".
 */
export function loadDriver<Module>(entry: string, missing: (needed: string) => Error, database: string): Module {
  const require = createRequire(import.meta.url);
  let path: string;
  try {
    path = require.resolve(entry, { paths: [process.cwd(), import.meta.dirname] });
  } catch {
    const [name] = entry.split("/");
    throw missing(
      `the driver ${name} for ${database}: run \`npm install ${name}\` here, or with --global if cairn is installed so`,
    );
  }
  return require(path) as Module;
}
