// tags: nightly not-on-postgres-store not-on-dynamodb
import { describe, it } from "vitest";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { usePostgres } from "../../support/postgres.ts";
import { onMysql } from "./mysql.ts";
import { onPostgres, openSite } from "./site.ts";
import { playStories } from "./stories.ts";

const postgres = usePostgres();

it.each(["postgres", "dynamodb"] as const)("each kind of job is booked once, with the store in %s", async (kind) => {
  const site = await openSite(kind, postgres);
  await playStories(site, await onPostgres(site, postgres, { outbox: kind === "postgres" }));
});

describe.each(flavours)("with the application on %s", (flavour) => {
  const mysql = useMysql(flavour);

  it("each kind of job is booked once", async () => {
    const site = await openSite("sqlite", postgres);
    await playStories(site, await onMysql(site, mysql));
  });
});
