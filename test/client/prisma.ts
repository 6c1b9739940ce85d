import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const require = createRequire(import.meta.url);
const cache = join(import.meta.dirname, "../../node_modules/.cache/prisma-clients");

/** The folder of Prisma's client for the table `orders`. It is kept, because generating takes seconds. */
export function generatedPrisma(provider = "postgresql"): string {
  const schema = `generator client {
  provider = "prisma-client-js"
  output = "generated"
}
datasource db {
  provider = "${provider}"
}
model orders {
  id Int @id @default(autoincrement())
  item String?
}`;
  const versions = ["prisma", "@prisma/client"].map((name) => require(`${name}/package.json`).version);
  const folder = join(cache, hash("sha256", versions + schema).slice(0, 12));
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const draft = mkdtempSync(`${folder}-`);
  try {
    writeFileSync(join(draft, "schema.prisma"), schema);
    execFileSync(process.execPath, [require.resolve("prisma/build/index.js"), "generate", "--no-hints"], {
      cwd: draft,
      stdio: "pipe",
    });
    renameSync(join(draft, "generated"), folder);
  } catch (error) {
    // Another test file may have been faster.
    if (!existsSync(folder)) throw error;
  } finally {
    rmSync(draft, { recursive: true });
  }
  return folder;
}

export const newPrisma = (adapter: object, provider?: string) =>
  new (require(generatedPrisma(provider)).PrismaClient)({ adapter });
