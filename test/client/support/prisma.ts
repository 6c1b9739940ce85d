import { execFile } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";

const require = createRequire(import.meta.url);
/** Beside the installed Prisma, whose runtime a generated client loads. */
const cache = join(require.resolve("prisma/package.json"), "../../.cache/prisma-clients");

/**
 * The folder of Prisma's client for the table `orders`. It is kept, because generating takes seconds. The process must go on in that
 * time: PostgreSQL would end the open transactions of concurrent tests.
 */
export async function generatedPrisma(provider = "postgresql"): Promise<string> {
  const versions = ["prisma", "@prisma/client"].map((name) => require(`${name}/package.json`).version);
  const needsUrl = versions[0].startsWith("6.");
  const schema = `generator client {
  provider = "prisma-client-js"
  output = "generated"
  engineType = "client"
}
datasource db {
  provider = "${provider}"
  ${needsUrl ? 'url = env("UNUSED")' : ""}
}
model orders {
  id Int @id @default(autoincrement())
  item String?
}`;
  const folder = join(cache, hash("sha256", versions + schema).slice(0, 12));
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const draft = mkdtempSync(`${folder}-`);
  try {
    writeFileSync(join(draft, "schema.prisma"), schema);
    const command = [require.resolve("prisma/build/index.js"), "generate", "--no-hints"];
    await promisify(execFile)(process.execPath, command, { cwd: draft });
    renameSync(join(draft, "generated"), folder);
  } catch (error) {
    // Another test file may have been faster.
    if (!existsSync(folder)) throw error;
  } finally {
    rmSync(draft, { recursive: true });
  }
  return folder;
}

export const newPrisma = async (adapter: object, provider?: string) =>
  new (require(await generatedPrisma(provider)).PrismaClient)({ adapter });
