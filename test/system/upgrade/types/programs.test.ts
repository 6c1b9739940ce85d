// tags: slow needs-time
/** A generated program for a release must compile against today's types. `program.ts` says what it does. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { itInRelease } from "../../../support/suite/release-only.ts";
import { today } from "../release-code.ts";
import { lastWithInterfaces, type Release, withInterfaces } from "../releases.ts";
import { withoutExceptions } from "./exceptions.ts";
import { generateProgram } from "./program.ts";
import { compile, type Failure, type Statement, type Version, writeVersion } from "./versions.ts";

let root: string;
let now: Version;

beforeAll(async () => {
  mkdirSync(join(today, ".cache"), { recursive: true });
  root = mkdtempSync(join(today, ".cache/types-"));
  now = await writeVersion("today", root);
});

afterAll(() => rmSync(root, { recursive: true }));

interface Programs {
  readonly version: Version;
  /** Without and with `exactOptionalPropertyTypes`. */
  readonly loose: readonly Statement[];
  readonly exact: readonly Statement[];
}

const programs = new Map<Release, Programs>();

/** Proves that they compile against the release's own types. */
async function programsFor(release: Release): Promise<Programs> {
  const known = programs.get(release);
  if (known !== undefined) return known;
  const version = await writeVersion(release, root);
  const statements = generateProgram(version);
  const withoutWrongGuesses = async (isExact: boolean): Promise<Statement[]> => {
    const failures = await compile(version, statements, isExact);
    expect(reportOf(failures.filter(({ isGuess }) => !isGuess))).toEqual([]);
    const wrong = new Set(failures.map(({ code }) => code));
    return statements.filter(({ code }) => !wrong.has(code));
  };
  const made = { version, loose: await withoutWrongGuesses(false), exact: await withoutWrongGuesses(true) };
  programs.set(release, made);
  return made;
}

/** One error for each name. */
const reportOf = (failures: readonly Failure[]): string[] =>
  [...new Map(failures.map(({ name, error }) => [name, error]))].map(([name, error]) => `${name}: ${error}`);

async function expectToCompile(release: Release): Promise<void> {
  const { loose, exact } = await programsFor(release);
  const failures = [...(await compile(now, loose, false)), ...(await compile(now, exact, true))];
  const { breaks, needless } = withoutExceptions(release, failures);
  expect(reportOf(breaks)).toEqual([]);
  expect(needless).toEqual([]);
}

it.each([lastWithInterfaces])(
  "the program for %s compiles, with and without exactOptionalPropertyTypes",
  expectToCompile,
);

itInRelease.each(withInterfaces.slice(withInterfaces.indexOf("14567f25"), -1))(
  "the program for %s compiles, but for its exceptions",
  expectToCompile,
);

it(`the program for ${lastWithInterfaces} imports each path of that release`, async () => {
  const { version } = await programsFor(lastWithInterfaces);
  const adapters = ["drizzle", "knex", "kysely", "pglite", "postgres_js", "prisma", "sequelize", "typeorm"];
  expect(version.modules).toEqual(["client", "postgres", "mysql", "dynamodb", ...adapters, "server"]);
});

describe("after edits of the types of 0.8.0", () => {
  type Edit = readonly [title: string, file: string, from: string, to: string];

  /** The names of the statements that fail after all of these edits. */
  async function failuresAfter(edits: readonly Edit[]): Promise<string[]> {
    const { loose } = await programsFor("5e856ea7");
    const edited = await writeVersion("5e856ea7", root);
    for (const [, file, from, to] of edits) {
      const path = join(edited.folder, "node_modules/cairn/client/src", `${file}.d.ts`);
      const text = readFileSync(path, "utf8");
      expect(text).toContain(from);
      writeFileSync(path, text.replace(from, to));
    }
    return [...new Set((await compile(edited, loose, false)).map(({ name }) => name))];
  }

  /** Each title names a statement that its edit breaks. A program that only calls Cairn survives the first five. */
  const breaking: readonly Edit[] = [
    ["SqlTransactions.within(tx) is read", "databases/sql/transactions", "tx: Foreign", "tx: Foreign | URL"],
    ["Cairn.transaction(work)(tx) is built", "cairn", "& BeginsCohorts", "& BeginsCohorts & { id: string }"],
    ["PublishOptions is passed as ScheduleOptions", "queues/exchange", "mandatory?", "cron?: string; mandatory?"],
    ["Cairn.cohort() is exported", "index", "Cohort, CohortCounts }", "Cohort }"],
    ["ConnectionOptions is read", "http/connection", "url?: string", "url?: URL | string"],
    ["Reject is imported", "index", "Reject, ", ""],
    ["Cairn is imported", "index", "export { Cairn }", "export type { Cairn }"],
    ["SqlTransactions.adopt is derived", "databases/sql/transactions", "adopt(): Promise<void>;", ""],
    ["SqlTransactions.resume is called", "databases/sql/transactions", "resume()", "resume(name: string)"],
    ["DeleteOptions is read", "queues/queue", "readonly force?: boolean;", ""],
    ["Outgoing.cancel(queue) is built", "queues/collector", "queue: string | Queue<T>", "queue: Queue<T>"],
    ["Timer is read", "queues/timers", "dueAt: Date", "dueAt: string"],
    ["Published is read", "queues/exchange", "duplicate: boolean", "duplicate?: boolean"],
    ["Queue.stats is mocked", "queues/queue", "exact: boolean", "exact: boolean; color: string"],
    ["postgres.Database is built", "databases/postgres/database", "abandon?", "close(): void; abandon?"],
    [
      "Queue.job is derived",
      "queues/queue",
      "job<Value = Result>(key: string): Promise<Job<T, Value>",
      "job(key: string): Promise<Job<T, Result>",
    ],
  ];

  const compatible: readonly Edit[] = [
    ["a method of a class", "queues/queue", "stats()", "count(): number; stats()"],
    ["an option", "consuming/consumer", "concurrency?", "batch?: number; concurrency?"],
    ["an optional field", "message", "readonly body: T;", "readonly body: T; color?: string;"],
    ["an optional parameter", "databases/sql/transactions", "adopt()", "adopt(name?: string)"],
    ["a problem's code", "api", '"no-route"', '"no-route" | "new"'],
  ];

  it("the program notices each that is a break", async () => {
    const failures = await failuresAfter(breaking);
    expect(breaking.map(([title]) => title).filter((title) => !failures.includes(title))).toEqual([]);
  });

  itInRelease.each(breaking)("the program notices that one alone breaks: %s", async (...edit) => {
    expect(await failuresAfter([edit])).toContain(edit[0]);
  });

  it("the program allows additions", async () => {
    expect(await failuresAfter(compatible)).toEqual([]);
  });
});
