/** The releases whose data is in `test/support/fixtures/`, the newest last. `npm run pin` adds one. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const releases = [
  "64775ed",
  "36adadd",
  "dd45688",
  "7dbf3cb1",
  "a50f4b1d",
  "517399ba",
  "83ad294a",
  "14567f25",
  "5e856ea7",
  "10fb16d4",
  "7e63cfae",
  "c0d72445",
] as const;

export type Release = (typeof releases)[number];

/** This release and all later ones. */
export const since = (first: Release): readonly Release[] => releases.slice(releases.indexOf(first));

export const lastRelease = releases.at(-1) as Release;

/** `LAST_FIXTURES` names a folder of `npm run pin -- --into`, which then takes the place of the last release's. */
const folderOf = (release: Release): string =>
  (release === lastRelease && process.env.LAST_FIXTURES) ||
  fileURLToPath(new URL(`../../support/fixtures/${release}`, import.meta.url));

/** Whether a release's data is from newer code than `than`. That of `LAST_FIXTURES` is from today's code. */
export const isNewer = (release: Release, than: Release): boolean =>
  releases.indexOf(release) > releases.indexOf(than) || (release === lastRelease && Boolean(process.env.LAST_FIXTURES));

export const fixturePath = (release: Release, name: string): string => join(folderOf(release), name);

export const fixture = (release: Release, name: string): Buffer => readFileSync(fixturePath(release, name));

/** In each outbox. Since 7dbf3cb1, three more rows have keys, and since a50f4b1d, two more have a tenant. */
export const waitingRowsOf = (release: Release): number =>
  3 + (since("7dbf3cb1").includes(release) ? 3 : 0) + (since("a50f4b1d").includes(release) ? 2 : 0);

export type Kind = "SQLite file" | "table" | "store in PostgreSQL";

/** Each store has the client's tables that belong to it. */
export const clientTables: Readonly<Record<Kind, string>> = {
  "SQLite file": "postgres.sql",
  table: "postgres-of-table.sql",
  "store in PostgreSQL": "postgres-of-store.sql",
};

/** From 7e63cfae on, a release has this folder, with a held store of each kind. Its files have the same names as those beside it. */
export const HELD = "held/";

/** Each held store also has a database in MySQL. */
export const mysqlTables = (kind: Kind): string => clientTables[kind].replace("postgres", "mysql");
