// tags: nightly
/** Compares today's types with those of the releases before the last, for programs that call the client and name its types. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import ts from "typescript";
import { expect, it } from "vitest";
import { fixture, fixturePath, withInterfaces } from "./releases.ts";
import { typeBreaks } from "./type-breaks.ts";

type Edit = readonly [title: string, from: string, to: string];

const breaking: readonly Edit[] = [
  ["Reject: removed", "{ CairnError, Reject }", "{ CairnError }"],
  ["Cairn: removed", "export { Cairn }", "export type { Cairn }"],
  ["adopt: removed", "adopt(): Promise<void>;", ""],
  ["concurrency: removed", "readonly concurrency?: number;", ""],
  ["adopt: more parameters", "adopt()", "adopt(name: string)"],
  ["string became Queue<T>", "queue: string | Queue<T>", "queue: Queue<T>"],
  ["enqueuedAt: Date became string", "enqueuedAt: Date", "enqueuedAt: string"],
  ["signal: AbortSignal became undefined", "signal: AbortSignal", "signal?: AbortSignal"],
  ["color: required now", "enqueuedAt: Date", "enqueuedAt: Date; color: string"],
  ["close: required now", "interface Database<Tx> {", "interface Database<Tx> { close(): void;"],
];

const compatible: readonly Edit[] = [
  ["a method", "readonly name: string;", "readonly name: string; count(): number;"],
  ["an option", "concurrency?: number;", "concurrency?: number; batch?: number;"],
  ["a wider option", "url?: string", "url?: string | URL"],
  ["an optional parameter", "adopt()", "adopt(name?: string)"],
  ["a problem's code", '"no-route"', '"no-route" | "new"'],
];

const releases = withInterfaces.slice(0, -1);
const edits = [...breaking, ...compatible];
const released = fixturePath("64775ed", "client");
const client = join(import.meta.dirname, "../../../client");
const { exports } = JSON.parse(readFileSync(join(client, "package.json"), "utf8"));

/** The releases' declarations. The compiler sees each `client.json.gz` as a folder `client`, from where it finds our packages. */
const declarations = new Map(
  releases.flatMap((release) =>
    Object.entries<string>(JSON.parse(String(gunzipSync(fixture(release, "client.json.gz"))))).map(
      ([name, text]) => [fixturePath(release, `client/${name}`), text] as const,
    ),
  ),
);

/** Each import path of a release, with the file of its types, and today's. */
const pinned = releases.flatMap((release) =>
  Object.keys(exports)
    .map((path) => ({ path, name: path === "." ? "index" : path.slice(2) }))
    .flatMap(({ path, name }) =>
      ["client", "client/adapters", "client/databases/postgres/adapters"]
        .map((folder) => fixturePath(release, `${folder}/${name}.d.ts`))
        .filter((file) => declarations.has(file))
        .map((old) => ({ release, path, old, now: join(client, exports[path]["cairn-source"]) })),
    ),
);

const entriesIn = (folder: string): string[] => [join(folder, "index.d.ts"), join(folder, "postgres.d.ts")];
const edited = (edit: Edit): string[] =>
  entriesIn(`${released}/edit-${edits.findIndex(([title]) => title === edit[0])}`);

const options: ts.CompilerOptions = {
  strict: true,
  module: ts.ModuleKind.NodeNext,
  lib: ["lib.esnext.d.ts"],
  types: ["node"],
};
/** These folders exist only for the compiler. Each has the released files with one edit. */
const editFolder = /\/edit-(\d+)/;
const unedited = (path: string): string => path.replace(editFolder, "");
const host = Object.assign(ts.createCompilerHost(options), {
  directoryExists: (path: string) =>
    ts.sys.directoryExists(path) || [...declarations.keys()].some((file) => file.startsWith(join(unedited(path), "/"))),
  fileExists: (path: string) => declarations.has(unedited(path)) || ts.sys.fileExists(path),
  readFile(path: string) {
    const [, from = "", to = ""] = edits[Number(editFolder.exec(path)?.[1])] ?? [];
    return declarations.get(unedited(path))?.replace(from, to) ?? ts.sys.readFile(path);
  },
});
const roots = [...pinned.flatMap(({ old, now }) => [old, now]), ...edits.flatMap(edited)];
const program = ts.createProgram(roots, options, host);

const breaksOf = (entries: readonly string[]): string[] =>
  entriesIn(released).flatMap((old, i) => typeBreaks(program, old, entries[i] ?? ""));

it("the client keeps each import path of the releases", () => {
  const adapters = ["./drizzle", "./knex", "./kysely", "./postgres-js", "./prisma", "./typeorm"];
  const paths = (release: string) => pinned.filter((one) => one.release === release).map(({ path }) => path);
  expect(paths("64775ed")).toEqual([".", "./postgres"]);
  expect(paths("36adadd")).toEqual([".", "./postgres", "./dynamodb", ...adapters]);
  expect(paths("dd45688")).toEqual([".", "./postgres", "./mysql", "./dynamodb", ...adapters]);
  expect(paths("7dbf3cb1")).toEqual(paths("dd45688"));
  expect(paths("a50f4b1d").toSorted()).toEqual([...paths("dd45688"), "./pglite", "./sequelize"].toSorted());
  expect(paths("517399ba")).toEqual(paths("a50f4b1d"));
  expect(paths("83ad294a")).toEqual(paths("a50f4b1d"));
  expect(paths("14567f25")).toEqual(paths("a50f4b1d"));
});

// An import that the compiler can't find has the type `any`, which would pass each comparison.
it("the compiler reaches each declaration of the releases", () => {
  expect([...declarations.keys()].filter((file) => program.getSourceFile(file) === undefined)).toEqual([]);
});

it.each(pinned)("the client keeps the public types of $path in commit $release", ({ old, now }) => {
  expect(typeBreaks(program, old, now)).toEqual([]);
});

it.each(breaking)("the comparison reports %s", (...edit) => {
  expect(breaksOf(edited(edit)).join("\n")).toContain(edit[0]);
});

it.each(compatible)("the comparison allows %s", (...edit) => {
  expect(
    program.getSourceFiles().some(({ fileName, text }) => editFolder.test(fileName) && text.includes(edit[2])),
  ).toBe(true);
  expect(breaksOf(edited(edit))).toEqual([]);
});
