// tags: slow needs-time not-on-postgres-store not-on-dynamodb
import { it } from "vitest";
import { usePostgres } from "../../support/postgres.ts";
import { onPostgres, openSite } from "./site.ts";
import { playStories } from "./stories.ts";

const postgres = usePostgres();

// It starts eight processes, which on a busy machine takes longer than the search for seeded bugs allows.
it("after a restore and its repair, each kind of job is booked once", { timeout: 600_000 }, async () => {
  const site = await openSite("sqlite", postgres);
  await playStories(site, await onPostgres(site, postgres, { outbox: false }));
});
