// tags: slow
/** The answer to a call is lost, and something else happens before the command repeats it. */
import { expect, it } from "vitest";
import { startProxy } from "../../support/http/proxy.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { callCairn } from "./cairn.ts";

const { baseUrl, client } = await useHttpApi();

/** Loses the answer to the command's first change. */
async function withLostAnswer(line: string, inBetween: () => Promise<unknown>) {
  const proxy = await startProxy(baseUrl);
  proxy.lose = (call) => {
    if (call.startsWith("GET")) return undefined;
    proxy.lose = undefined;
    return inBetween();
  };
  const ran = await callCairn(line.split(" "), { CAIRN_URL: proxy.url });
  expect(proxy.lose).toBeUndefined();
  return ran;
}

it("--end-leases leaves the lease of the next consumer alone", async () => {
  await client.declare("jobs");
  await client.enqueue("jobs", [{ body: "1" }]);
  await client.acquire("jobs");

  const ran = await withLostAnswer("queue jobs --end-leases", () => client.acquire("jobs", { leaseSeconds: 600 }));

  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining("Ended 1 lease") });
  expect(await client.stats("jobs")).toMatchObject({ available: "0", leased: "1" });
});

it("redrive reports what its first attempt has moved, and leaves a newer message alone", async () => {
  await Promise.all([client.declare("from"), client.declare("to")]);
  await client.enqueue("from", [{ body: "1" }, { body: "2" }]);

  const ran = await withLostAnswer("redrive from --to to", () => client.enqueue("from", [{ body: "3" }]));

  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining("Moved 2 messages") });
  expect(await client.stats("from")).toMatchObject({ available: "1" });
});

it("session --end leaves a client alone that has attached again", async () => {
  await client.attach("worker", 600);

  const ran = await withLostAnswer("session worker --end", () => client.attach("worker", 600));

  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining("attached to it again") });
  expect((await client.getSession("worker")).body).toMatchObject({ state: "attached", epoch: 2 });
});
