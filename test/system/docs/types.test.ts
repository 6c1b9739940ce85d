// tags: slow
import { execFile } from "node:child_process";
import { globSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { page } from "../../../scripts/docs/markdown.ts";
import { generatedPrisma } from "../../client/support/prisma.ts";
import { readme } from "../../support/readme.ts";
import { programsIn, useProject } from "./programs.ts";

const project = useProject();

/** What the guides leave to their reader. */
const ownFiles = {
  "docs/guides/nextjs/lib/login.ts": "export declare function roleOf(request: Request): Promise<string | undefined>;",
  "docs/guides/outbox/lib/prisma.ts":
    'export declare const prisma: import("../../orms/generated/client.js").PrismaClient;',
  "docs/guides/nestjs/work.ts": `export declare function publish(id: number, text: string): Promise<void>;
    export declare function sendMail(to: string): Promise<void>;`,
};

const compilerOptions = {
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  verbatimModuleSyntax: true,
  target: "es2025",
  types: ["node"],
  skipLibCheck: true,
  noEmit: true,
  // As Next.js and NestJS have them.
  module: "preserve",
  experimentalDecorators: true,
  // For Cairn's source, which stands in for its built types.
  lib: ["esnext", "dom"],
  customConditions: ["cairn-source"],
  allowImportingTsExtensions: true,
};

it("each program of the README and the guides compiles as pasted in strict TypeScript", async () => {
  const programs = globSync(["README.md", "client/README.md", "docs/guides/*.md"]).flatMap((path) =>
    programsIn(page(path))
      .filter(({ language }) => language === "ts")
      .map(({ code, file }, i) => [join(path.slice(0, -3), file ?? `${i + 1}.mts`), code] as const),
  );
  const others = { ...ownFiles, "shop.mts": readme.whole, "tsconfig.json": JSON.stringify({ compilerOptions }) };
  for (const [file, code] of [...programs, ...Object.entries(others)]) {
    mkdirSync(dirname(join(project, file)), { recursive: true });
    writeFileSync(join(project, file), code);
  }
  symlinkSync(await generatedPrisma(), join(project, "docs/guides/orms/generated"));
  const tsc = ["node_modules/typescript-7/bin/tsc", "--project", project];
  const compiled = await promisify(execFile)(process.execPath, tsc).catch((error) => `${error}${error.stdout}`);

  expect(compiled).toEqual({ stdout: "", stderr: "" });
  expect(programs.length).toBeGreaterThan(30);
});
