/** The filters of a queue's messages, and their summary. */
import { expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { unique } from "../../support/names.ts";
import { take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";

const api = useApi();
const c = api.client;
const HOUR_MS = 3_600_000;

async function sharedLetters(): Promise<Record<"mails" | "bills" | "failed", string>> {
  const [mails, bills, failed] = [unique(), unique(), unique()];
  await c.declare(failed);
  for (const queue of [mails, bills]) await c.declare(queue, { deadLetterQueue: failed });
  return { mails, bills, failed };
}

async function fail(queue: string, fields: object, reason?: string): Promise<void> {
  expect((await c.enqueue(queue, [{ body: "", ...fields }])).status).toBe(201);
  await c.reject(idsOf(await take(c, queue, 1)), reason);
}

/** The ids of the messages that match. The summary must count the same ones. */
async function matching(queue: string, query: Readonly<Record<string, string>>): Promise<string> {
  const { messages } = (await c.browse(queue, query)).body;
  expect((await c.summary(queue, query)).body.count).toBe(messages.length);
  return messages.map(({ messageId }) => messageId).join();
}

it("each filter selects its dead letters, and several must all match", async () => {
  const { mails, bills, failed } = await sharedLetters();
  await fail(mails, { messageId: "m1", tenant: "acme", headers: { Locale: "Welsh" } }, "user 17 is unknown\n at send");
  await fail(bills, { messageId: "m2", tenant: "acme-2", correlationId: "call-9" }, "user 18 is unknown");
  api.wait(HOUR_MS);
  await fail(mails, { messageId: "m3", key: "a&b=c", body: `${"x".repeat(9_000)} Öl` }, "user 19 is unknown");
  await fail(mails, { messageId: "m4", group: "shop" });
  await c.enqueue(failed, [{ body: "", messageId: "m5" }]);
  const times = (await c.browse(failed)).body.messages.map(({ enqueuedAt }) => enqueuedAt);
  const [firstAt, , third = ""] = times;
  const error = "user … is unknown";

  for (const [query, ids] of [
    [{ tenant: "acme" }, "m1"],
    [{ key: "a&b=c" }, "m3"],
    [{ messageId: "m2" }, "m2"],
    [{ source: mails }, "m1,m3,m4"],
    [{ error }, "m1,m2,m3"],
    [{ error: "user" }, ""],
    [{ error: "rejected" }, "m4"],
    [{ since: third }, "m3,m4,m5"],
    [{ until: third }, "m1,m2"],
    [{ error, source: mails, until: third }, "m1"],
    [{ text: "ACME" }, "m1,m2"],
    [{ text: "öL" }, "m3"],
    [{ text: "welsh" }, "m1"],
    [{ text: "17 is" }, "m1"],
    [{ text: "at send" }, ""],
    [{ text: mails }, ""],
    [{ text: "call-9" }, "m2"],
    [{ text: "shop" }, "m4"],
    [{ text: ".*" }, ""],
  ] as const) {
    expect(await matching(failed, query), JSON.stringify(query)).toBe(ids);
  }
  expect((await c.summary(failed)).body).toMatchObject({
    count: 5,
    groups: [
      { source: mails, error, example: "user 17 is unknown\n at send", count: 2, firstAt, lastAt: third },
      { source: bills, error, count: 1 },
      { source: mails, error: "rejected", count: 1 },
    ],
    sources: [
      { source: mails, count: 3 },
      { source: bills, count: 1 },
    ],
  });
});

it("a retrying message matches by the reason and the time of its last failure", async () => {
  const { mails } = await sharedLetters();
  await c.enqueue(
    mails,
    ["m1", "m2", "m3"].map((messageId) => ({ body: "", messageId })),
  );
  await c.release(idsOf(await take(c, mails, 1)), { delaySeconds: 7_200, reason: "HTTP 503 after 20 ms" });
  const { at } = (await c.summary(mails)).body;
  api.wait(HOUR_MS);
  await c.release(idsOf(await take(c, mails, 1)), { delaySeconds: 7_200, reason: "HTTP 429 after 31 ms" });

  const state = "retrying";
  expect(await matching(mails, { state, error: "HTTP 429 after … ms" })).toBe("m2");
  expect(await matching(mails, { state, until: at })).toBe("m1");
  expect(await matching(mails, { state, since: at })).toBe("m2");
  expect(await matching(mails, { until: at })).toBe("m3");
});

it("the time of a summary leaves out the messages whose delay or lease has run out since then", async () => {
  const { mails } = await sharedLetters();
  await c.enqueue(
    mails,
    ["retrying", "leased", "ready"].map((messageId) => ({ body: "", messageId })),
  );
  await c.enqueue(mails, [{ body: "", messageId: "delayed", delaySeconds: 600 }]);
  await c.release(idsOf(await take(c, mails, 1)), { delaySeconds: 600, reason: "HTTP 503" });
  await take(c, mails, 1, 600);
  const { at, count } = (await c.summary(mails)).body;
  api.wait(HOUR_MS);
  expect([count, await matching(mails, { until: at })]).toEqual([1, "ready"]);
  const later = (await c.summary(mails)).body.at;
  expect(await matching(mails, { until: later })).toBe("retrying,leased,ready,delayed");
});

it.each(["purge", "redrive", "delays/end", "leases/end"])(
  "%s needs a delivery count for each sequence",
  async (verb) => {
    const { mails } = await sharedLetters();
    for (const body of [{ sequences: ["0", "1"], deliveryCounts: [0] }, { deliveryCounts: [0] }]) {
      expect((await c.call("POST", `/queues/${mails}/${verb}`, { body })).status).toBe(400);
    }
  },
);

it("a quick summary reads only the first of many large messages, and its cursor leads to the others", async () => {
  const { mails } = await sharedLetters();
  const large = Array.from({ length: 15 }, () => ({ body: "x".repeat(100_000) }));
  for (let i = 0; i < 8; i++) await c.enqueue(mails, large);
  const quick = await c.summary(mails, { quick: "true" });
  const rest = await c.summary(mails, { cursor: quick.body.cursor ?? "" });
  expect([quick.body.count, rest.body.count]).toEqual([45, 75]);
  const whole = await c.summary(mails);
  const units = ({ headers }: typeof whole): number =>
    Number(/rru=([\d.]+)/.exec(headers.get("consumed-capacity") ?? "")?.[1]);
  expect(units(quick)).toBeLessThan(0.6 * units(whole));
});

it("each group selects what it has counted, even if another page has its first line with a cause", async () => {
  const { mails, failed } = await sharedLetters();
  const caused = "import failed\ncaused by Error: no stock";
  await fail(mails, { messageId: "caused" }, caused);
  await fail(mails, { messageId: "first" }, "export failed");
  const large = Array.from({ length: 15 }, () => ({ body: "x".repeat(100_000) }));
  for (let i = 0; i < 3; i++) await c.enqueue(failed, large);
  await fail(mails, { messageId: "plain" }, "import failed");
  await fail(mails, { messageId: "last" }, "export failed\ncaused by Error: no disk");

  const first = (await c.summary(failed, { quick: "true" })).body;
  const second = (await c.summary(failed, { cursor: first.cursor ?? "" })).body;
  const selected = [...first.groups, ...second.groups].map(({ error }) => matching(failed, { error }));
  expect(await Promise.all(selected)).toEqual(["caused", "first", "plain", "last"]);
  const error = "import failed";
  expect((await c.summary(failed, { error })).body.groups).toMatchObject([{ error, count: 1 }]);
});

it("a page continues behind its last message, even if the earlier ones have left", async () => {
  const { mails } = await sharedLetters();
  await c.enqueue(
    mails,
    [..."ababab"].map((body, i) => ({ body, messageId: `m${i}` })),
  );
  const query = { text: "a", limit: 2 };
  const { messages, cursor = "" } = (await c.browse(mails, query)).body;
  await c.purge(
    mails,
    messages.map(({ sequence }) => sequence),
  );
  expect(await matching(mails, { text: "a", cursor })).toBe("m4");
});

it("a dead letter keeps the time of its first send, even after a redrive", async () => {
  const { mails, failed } = await sharedLetters();
  await c.enqueue(mails, [{ body: "" }]);
  const [sent] = (await c.browse(mails)).body.messages;
  for (let round = 0; round < 2; round++) {
    api.wait(HOUR_MS);
    await c.reject(idsOf(await take(c, mails, 1)));
    expect((await c.browse(failed)).body.messages).toMatchObject([
      { deadLetter: { firstEnqueuedAt: sent?.enqueuedAt } },
    ]);
    await c.redrive(failed);
  }
});

it.each(["error=", "tenant=", "since=yesterday", "until=2030-01-31T09:00:00", "source=a/b", "outcome=dead"])(
  "refuses %s",
  async (query) => {
    const { mails } = await sharedLetters();
    for (const route of ["messages", "messages/summary"]) {
      expect((await c.call("GET", `/queues/${mails}/${route}?${query}`)).status).toBe(400);
    }
  },
);
