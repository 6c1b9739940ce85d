import { readFileSync, rmSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "esbuild";
import { functionOf } from "../shared/api/route.ts";
import { routes as allRoutes } from "../shared/api/routes.ts";
import { functionsFolder } from "./constructs/handler-function.ts";
import { functionNames, lambdas } from "./functions.ts";

const root = fileURLToPath(new URL("../", import.meta.url));

/** Handlers import the AWS SDK on demand. This loads it while Lambda initializes the function, not during the first call. */
const loadAwsEarly: Plugin = {
  name: "load-aws-early",
  setup: ({ onLoad }) =>
    onLoad({ filter: /shared.runtime.invocation\.ts$/ }, ({ path }) => ({
      contents: `import "./aws.ts";\n${readFileSync(path, "utf8")}`,
      loader: "ts",
    })),
};

/** Generates the entry of a function that serves several routes, from the handlers in their files. */
const sharedFunctions: Plugin = {
  name: "shared-functions",
  setup: ({ onResolve, onLoad }) => {
    onResolve({ filter: /^shared-function:/ }, ({ path }) => ({ path, namespace: "generated" }));
    onLoad({ filter: /./, namespace: "generated" }, ({ path }) => {
      const name = path.slice(path.indexOf(":") + 1);
      const routes = allRoutes.filter((route) => functionOf(route) === name);
      const lines = [
        'import { byRoute } from "./shared/edge/http/by-route.ts";',
        ...routes.map(({ lambda }, i) => `import { handler as handler${i} } from "./lambdas/${lambda}.ts";`),
        `export const handler = byRoute(new Map([${routes.map(({ call }, i) => `["${call}", handler${i}]`)}]));`,
      ];
      return { contents: lines.join("\n"), resolveDir: root };
    });
  },
};

/**
 * Bundles the handlers into one folder, which all functions have. The common code of most is there once, and a function loads only
 * the modules that it uses.
 */
export async function bundleFunctions(folder = functionsFolder): Promise<void> {
  rmSync(folder, { recursive: true, force: true });
  const withFile = functionNames.filter((lambda) => lambdas.includes(lambda));
  await bundle(
    folder,
    "common",
    withFile.map((lambda) => ({ in: `lambdas/${lambda}.ts`, out: lambda })),
  );
  // Each on its own: as a part of the common code, it would be up to 40 modules, and Node needs time for each.
  for (const lambda of functionNames.filter((each) => !withFile.includes(each))) {
    await bundle(folder, lambda, [{ in: `shared-function:${lambda}`, out: lambda }]);
  }
  // The client loads the whole SDK, which would enlarge the common code. So this function uses the one of Lambda's runtime.
  await build({
    absWorkingDir: root,
    entryPoints: ["cdk/recover-table.ts"],
    outfile: `${folder}/recover-table.mjs`,
    bundle: true,
    platform: "node",
    format: "esm",
    external: ["@aws-sdk/*"],
    logLevel: "warning",
  });
}

async function bundle(folder: string, chunks: string, entryPoints: { in: string; out: string }[]): Promise<void> {
  await build({
    absWorkingDir: root,
    entryPoints,
    outdir: folder,
    outExtension: { ".js": ".mjs" },
    // No folder may have a handler's name: for `api/write.handler`, Lambda would import `api/write/` instead of `api/write.mjs`.
    chunkNames: `chunks/${chunks}/[hash]`,
    bundle: true,
    splitting: true,
    minify: true,
    platform: "node",
    target: "node26",
    format: "esm",
    // The SDK's ESM builds are bundled to 325 KB, its CommonJS builds (the default) to 516 KB.
    mainFields: ["module", "main"],
    plugins: [loadAwsEarly, sharedFunctions],
    logLevel: "warning",
  });
}
