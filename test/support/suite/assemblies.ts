import { createRequire } from "node:module";

/** The CDK removes its temporary `cdk.out*` folders when the process exits, but vitest kills the process. This never loads the CDK, which is slow. */
export function removeAssemblies(): void {
  const require = createRequire(import.meta.url);
  const loaded: typeof import("aws-cdk-lib/cx-api") | undefined =
    require.cache[require.resolve("aws-cdk-lib/cx-api")]?.exports;
  loaded?.CloudAssembly.cleanupTemporaryDirectories();
}
