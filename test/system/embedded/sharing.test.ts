// tags: slow
/** Which calls of `embedCairn` share a service, and what a later one may inherit from an earlier one. */
import { expect, it, onTestFinished } from "vitest";
import { startPostgres } from "../../support/servers/postgres.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

it("two servers that differ only in their port have a store each", async () => {
  const [app, other] = await Promise.all([newApp(), startPostgres()]);
  onTestFinished(other.stop);
  const here = await app.embed(app.newPool({ database: other.connection.database }));
  const there = await app.embed(app.newPool(other.connection));
  await here.queue("jobs").create();

  await expect(there.queue("jobs").stats()).rejects.toMatchObject({ code: "not-found" });
});
