// tags: nightly not-on-postgres-store not-on-dynamodb
/** See `search.ts`. Each setup tries its own seeds. With `SEED=100-199`, all try those, and `-t sqlite` chooses one. */
import { describe, expect, it } from "vitest";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { usePostgres } from "../../support/postgres.ts";
import { timesOf } from "../../support/suite/size.ts";
import { onMysql } from "./mysql.ts";
import { AT_ONCE, CASES, search } from "./search.ts";
import { type Application, onPostgres, openSite, type Site, type StoreKind } from "./site.ts";

const postgres = usePostgres();
/** A single number only shuffles the files of a release run. */
const given = /^(\d+)-(\d+)$/.exec(process.env.SEED ?? "");
const PER_SETUP = timesOf(1, 1, 9) * AT_ONCE;
const reached = new Set<string>();

function searchOn(setup: number, kind: StoreKind, open: (site: Site) => Promise<Application>): void {
  const [first, last] = given ? [Number(given[1]), Number(given[2])] : [setup * PER_SETUP + 1, (setup + 1) * PER_SETUP];
  const all = Array.from({ length: last - first + 1 }, (_, i) => first + i);
  for (const seeds of Map.groupBy(all, (seed) => Math.ceil(seed / AT_ONCE)).values()) {
    it(`the histories ${seeds[0]} to ${seeds.at(-1)} end as without a restore`, async () => {
      const site = await openSite(kind, postgres);
      for (const one of await search(site, await open(site), seeds)) reached.add(one);
    });
  }
}

describe("with the store in sqlite", () => searchOn(0, "sqlite", (site) => onPostgres(site, postgres)));
describe("with the store in dynamodb", () => searchOn(1, "dynamodb", (site) => onPostgres(site, postgres)));
describe("with the store in postgres", () =>
  searchOn(2, "postgres", (site) => onPostgres(site, postgres, { outbox: true })));

describe.each(flavours.slice(0, 1))("with the application on %s", (flavour) => {
  const mysql = useMysql(flavour);
  searchOn(3, "sqlite", (site) => onMysql(site, mysql));
});

it.skipIf(given)("the search has reached each situation and each limit", () => {
  expect(CASES.filter((one) => !reached.has(one))).toEqual([]);
});
