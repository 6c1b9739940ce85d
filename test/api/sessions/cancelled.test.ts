// tags: not-on-dynamodb
import { expect, it } from "vitest";
import { useHttpApi } from "../../support/http-api.ts";
import { expectOk, newQueue, newSession, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { cancelKey } from "../../support/steps/running.ts";

const { client: c } = await useHttpApi();

it("a session's command stores the outcome lease-lost for a cancelled job", async () => {
  const [queue, s] = [await newQueue(c), await newSession(c)];
  await c.enqueue(queue, [{ body: "job", key: "k" }]);
  const ids = idsOf(await take(c, queue, 1, 600));
  await cancelKey(c, queue);
  expectOk(await s.later.accept(ids), 202);
  const completed = async () => JSON.stringify(expectOk(await s.completions(String(s.context.session))));
  await expect.poll(completed).toContain("lease-lost");
  expect(await completed()).not.toContain("cancelled");
});
