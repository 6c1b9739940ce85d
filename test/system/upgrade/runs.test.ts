// tags: nightly
/** A consumer that accepts with an acquire, and a service that refuses that. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startService } from "../../support/servers/service.ts";
import { useRelease } from "./release-code.ts";

const old = useRelease("36adadd");

it("consume tries once to accept with an acquire on commit 36adadd, and then accepts alone", async () => {
  const service = await startService({ root: old, env: { DYNAMODB_ENDPOINT: undefined, SQS_ENDPOINT: undefined } });
  onTestFinished(async () => void (await service.stop()));
  const calls = vi.spyOn(globalThis, "fetch");
  onTestFinished(() => calls.mockRestore());
  const queue = new Cairn({ url: service.baseUrl }).queue("backlog");
  await queue.create();
  await queue.sendAll([1, 2, 3].map((body) => ({ body })));
  const [seen, errors]: [unknown[], unknown[]] = [[], []];
  const consumer = queue.consume(({ body }) => seen.push(body), {
    waitSeconds: 1,
    onError: (error) => errors.push(error),
  });
  await expect.poll(() => seen).toEqual([1, 2, 3]);
  await consumer.stop();

  expect(errors).toEqual([]);
  expect(await queue.stats()).toMatchObject({ available: 0, leased: 0 });
  expect(calls.mock.calls.filter(([, request]) => String(request?.body).includes('"accept":'))).toHaveLength(1);
});
