// tags: nightly
/** The service has no rounds on a store that version 0.7 may still use. */
import { expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../../client/src/index.ts";
import { withPostgres } from "../../../../client/src/postgres.ts";
import { usePostgres } from "../../../support/postgres.ts";
import { startService } from "../../../support/servers/service.ts";
import { today, useRelease } from "../../../system/upgrade/release-code.ts";
import { asksAhead, JOBS, stopRoundClock, watchRounds } from "../../support/rounds.ts";
import { watchWarnings } from "../../support/warnings.ts";

const release = useRelease("14567f25");
/** The service refuses to keep its store on a server with `fsync=off`. */
const postgres = usePostgres("fsync=on");

it("prefetch is off on a store of version 0.7", async () => {
  const env = {
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
    CAIRN_DATABASE: postgres.url,
    CAIRN_TABLE: "jobs",
  };
  stopRoundClock();
  await (await startService({ root: release, env })).stop();
  const service = await startService({ root: today, env });
  onTestFinished(async () => void (await service.stop()));
  await using cairn = new Cairn({ url: service.baseUrl });
  const db = await withPostgres(cairn, postgres.pool, { schema: "cairn" });
  const queue = await cairn.queue<string>("orders").declare();
  await queue.sendAll(JOBS.map((body) => ({ body })));
  const { calls } = watchRounds();
  const warnings = watchWarnings();
  const seen: unknown[] = [];
  db.consume(queue, ({ body }) => seen.push(body), { prefetch: true, onError: (error) => seen.push(error) });
  await expect.poll(() => queue.stats()).toMatchObject({ available: 0, leased: 0, held: 0 });
  expect(seen).toEqual(JOBS);
  expect(calls.filter(asksAhead)).toHaveLength(1);
  expect(warnings.codes()).toEqual(["CAIRN_NO_PREFETCH"]);
  expect(warnings.text()).toMatch(/has level 5: run `cairn store upgrade/);
});
