/** What the command line makes of responses that a real service seldom gives. */
import { expect, it } from "vitest";
import { showMessages } from "../../../cli/messages/list-redrive-purge.ts";
import { showQueues } from "../../../cli/queues/list.ts";
import { settingsOf, showQueue } from "../../../cli/queues/show.ts";
import type { Service } from "../../../cli/service/service.ts";
import { showSession } from "../../../cli/sessions/list-show-end.ts";
import { Cairn, CairnError } from "../../../client/src/index.ts";
import { type ListedQueue, problemsOf } from "../../../shared/diagnosis/problems.ts";

/** Answers GET requests by their path. No message keeps failing, no database has an outbox, and every other path does not exist. */
const serviceWith = (answers: Readonly<Record<string, object>>): Service => ({
  cairn: new Cairn(),
  async call<T>(_method: string, path: string): Promise<T> {
    if (path.startsWith("/outboxes?")) return { outboxes: [] } as T;
    if (path === "/store/status") return {} as T;
    const answer = answers[path] ?? (path.includes("/messages?limit=10&state=") ? { messages: [] } : undefined);
    if (answer === undefined)
      throw new CairnError({ code: "not-found", status: 404, detail: `${path} does not exist` });
    return answer as T;
  },
  nowMs: () => 0,
});

const noBranches = {
  "/dtx?state=prepared&limit=500": { branches: [] },
  "/dtx?state=active&limit=500": { branches: [] },
};

const listed = { depth: "1", oldestAgeSeconds: 9, deadLetterQueue: null, maxMessages: null, maxBytes: null };

it("`queues` leaves out a queue that is deleted while it runs", async () => {
  const service = serviceWith({
    ...noBranches,
    "/queues?limit=500": { queues: ["deleted", "orders"].map((queue) => ({ ...listed, queue })) },
    "/queues/orders": { stats: { available: "1", leased: "0", delayed: "0", held: "0" } },
  });
  const { text } = await showQueues(service, 0, false);
  expect(text).toContain("orders");
  expect(text).not.toContain("deleted");
});

it.each([
  ["3", {}, ["2 messages waiting for a consumer: start one"]],
  ["5", {}, []],
  ["5", { push: { concurrency: 5, target: { function: "ship" } } }, []],
  ["5", { rateLimit: { messages: 1, seconds: 60 } }, []],
])(
  "`queue` leaves out %s of 5 messages that wait behind their group, with %j",
  async (behindGroup, settings, texts) => {
    const service = serviceWith({
      "/queues?limit=500": { queues: [{ ...listed, queue: "orders", ...settings }] },
      "/queues/orders": { stats: { available: "5", behindGroup, leased: "1", delayed: "1", held: "0" } },
    });
    const { data, text } = await showQueue(service, "orders");
    expect(data).toMatchObject({ problems: texts.map((one) => ({ text: one })) });
    expect(text).toContain(`5 available (${behindGroup} behind their group)`);
  },
);

it("`session` shows its leases, and finds its transactions on all pages", async () => {
  const service = serviceWith({
    ...noBranches,
    "/sessions/worker": {
      state: "attached",
      expiresAt: "1970-01-01T00:04:30Z",
      timeoutSeconds: 300,
      incompleteCommands: "0",
    },
    "/queues?limit=500": { queues: [{ ...listed, queue: "orders" }] },
    "/queues/orders/leases?limit=500": { leases: [{ session: "worker" }, { session: "other" }] },
    "/dtx?state=active&limit=500": { branches: [{ xid: "1.aa.", state: "active", session: "other" }], cursor: "x" },
    "/dtx?state=active&limit=500&cursor=x": { branches: [{ xid: "1.bb.", state: "active", session: "worker" }] },
  });
  expect(await showSession(service, "worker")).toMatchObject({
    data: { started: [{ xid: "1.bb.", state: "active" }] },
    text: expect.stringMatching(/last keep-alive +30 s ago\nleases +1 on orders\n/),
  });
});

it("`queue` says that a queue has more leases than it has read", async () => {
  const lease = { sequence: "1", messageId: "m", session: "worker", leaseExpiresAt: "1970-01-01T00:05:00Z" };
  const service = serviceWith({
    "/queues?limit=500": { queues: [{ ...listed, queue: "orders" }] },
    "/queues/orders": { stats: { available: "0", leased: "900", delayed: "0", held: "0" } },
    "/queues/orders/leases?limit=500": { leases: [lease, lease], cursor: "2" },
  });
  const { data, text } = await showQueue(service, "orders");
  expect(data).toMatchObject({ moreLeases: true });
  expect(text).toContain("2 or more messages leased");
  expect(text).toContain("worker has at least 2 leases");
  expect(text).toContain("Only the first 2 leases were read");
});

it("leases are a problem only once one of them has run for long, however old the queue's messages are", () => {
  const leases = ["1970-01-01T02:59:00Z", "1970-01-01T00:00:00Z"].map((leasedAt) => ({
    ...{ sequence: "1", messageId: "m", deliveryCount: 1 },
    ...{ leasedAt, leaseExpiresAt: "1970-01-01T03:00:17Z" },
  }));
  const problemsWith = (some: typeof leases) =>
    problemsOf({ listed: listed as ListedQueue, sources: [], leases: some }, 3 * 3_600_000, 300);
  expect(problemsWith(leases.slice(0, 1))).toEqual([]);
  expect(problemsWith(leases)).toMatchObject([{ text: "2 messages leased by consumers, the longest running for 3 h" }]);
});

it("`queue` finds the transaction that holds its messages behind many others, or says how many it has read", async () => {
  const xids = Array.from({ length: 1_001 }, (_, i) => `1.${i.toString(16).padStart(4, "0")}.`);
  const serviceWithHolder = (holder: number, branches: number) =>
    serviceWith({
      ...noBranches,
      "/queues?limit=500": { queues: [{ ...listed, queue: "orders" }] },
      "/queues/orders": { stats: { available: "0", leased: "0", delayed: "0", held: "1" } },
      "/dtx?state=prepared&limit=500": { branches: xids.slice(0, branches).map((xid) => ({ xid })) },
      ...Object.fromEntries(
        xids.map((xid, i) => {
          const operations = i === holder ? [{ kind: "remove", queue: "orders", messages: 1 }] : [];
          return [`/dtx/${xid}`, { xid, state: "prepared", associations: [], operations }];
        }),
      ),
    });
  const found = await showQueue(serviceWithHolder(999, 1_000), "orders");
  expect(found).toMatchObject({ data: { heldBy: ["1.03e7."], moreTransactions: false } });
  expect(found.text).not.toContain("Only the first");

  const missed = await showQueue(serviceWithHolder(1_000, 1_001), "orders");
  expect(missed).toMatchObject({ data: { heldBy: [], moreTransactions: true } });
  expect(missed.text).toContain("Only the first 1000 transactions were read");
});

it.each([
  ["deadLetterQueue=42", { deadLetterQueue: "42" }],
  ["deadLetterQueue=null", { deadLetterQueue: null }],
  ["maxMessages=42", { maxMessages: 42 }],
  ["message-ttl-seconds=2 weeks", { messageTtlSeconds: 1_209_600 }],
  ["retentionSeconds=null", { retentionSeconds: null }],
  ["push.timeoutSeconds=1m30s", { push: { timeoutSeconds: 90 } }],
  ["deadLetterQueue=5m", { deadLetterQueue: "5m" }],
  ["rateLimit=5 per Hour", { rateLimit: { messages: 5, seconds: 3_600 } }],
  ["rateLimit=5/1.5min", { rateLimit: { messages: 5, seconds: 90 } }],
  ["strictOrder=true", { strictOrder: true }],
  ["overflow=ring", { overflow: "ring" }],
])("`queue --set %s` sends the type that the setting has", (change, expected) => {
  expect(settingsOf([change])).toEqual(expected);
});

it("`messages` repeats its options in the command for the next page", async () => {
  const message = { sequence: "7", messageId: "it's", enqueuedAt: "1970-01-01T00:00:00Z", body: "a" };
  const service = serviceWith({
    "/queues/orders/messages?limit=1&messageId=it%27s": { messages: [message], cursor: "7" },
  });
  const { text } = await showMessages(service, "orders", { id: "it's", limit: "1" });
  expect(text).toContain("There may be more: cairn messages orders --id 'it'\\''s' --after 7 --limit 1\n");
});

it("a rate limit is given as messages in a time", () => {
  expect(settingsOf(["rateLimit=10/s"])).toEqual({ rateLimit: { messages: 10, seconds: 1 } });
  expect(settingsOf(["rateLimit=null"])).toEqual({ rateLimit: null });
  for (const wrong of ["10", "10/0.5s", "1.5/1s", "10/1ms", "-1/1s"]) {
    expect(() => settingsOf([`rateLimit=${wrong}`])).toThrow(`such as 10/1s or 500/15m, not "${wrong}"`);
  }
});

it.each([
  [{ paused: true }, /^orders +30 +9 s +paused: no consumer gets messages until the queue is resumed$/],
  [{ paused: true, push: { concurrency: 5 } }, / paused: no consumer/],
  [{ rateLimit: { messages: 2, seconds: 60 } }, /30 messages waiting: the rate limit of 2 in 60 s takes about 15 min/],
  [{ rateLimit: { messages: 100, seconds: 1 } }, /30 messages waiting for a consumer: start one$/],
])("`queues` gives one reason why messages wait on a queue with %j", async (settings, reason) => {
  const service = serviceWith({
    ...noBranches,
    "/queues?limit=500": { queues: [{ ...listed, queue: "orders", depth: "30", ...settings }] },
    "/queues/orders": { stats: { available: "30", leased: "0", delayed: "0", held: "0" } },
  });
  const { text } = await showQueues(service, 0, false);
  expect(text.trim().split("\n").slice(1)).toEqual([expect.stringMatching(reason)]);
});

it.each([
  [1, "orders", []],
  [11, "mails", []],
  [11, "orders", [{ problem: "held" }, { problem: "waiting" }]],
])("with a transaction of %i s on %s, the problems of a backlog of orders are %j", async (seconds, queue, problems) => {
  const branch = { xid: "1.aa.", state: "prepared", preparedAt: new Date(-seconds * 1_000).toISOString() };
  const service = serviceWith({
    ...noBranches,
    "/queues?limit=500": { queues: [{ ...listed, queue: "orders", oldestAgeSeconds: 900 }] },
    "/queues/orders": { stats: { available: "500", leased: "0", delayed: "0", held: "1" } },
    "/dtx?state=prepared&limit=500": { branches: [branch] },
    "/dtx/1.aa.": { ...branch, associations: [], operations: [{ kind: "remove", queue, messages: 1 }] },
  });
  expect((await showQueue(service, "orders")).data).toMatchObject({ problems });
  expect((await showQueues(service, 300, false)).data).toMatchObject({ queues: [{ problems }] });
});

it("a backlog doesn't wait for a consumer that is only between two jobs", async () => {
  let settled = 0;
  const service = serviceWith({
    "/queues?limit=500": { queues: [{ ...listed, queue: "orders" }] },
    get "/queues/orders"() {
      return { stats: { available: "500", leased: "0", delayed: "0", held: "0", settled: String(settled++) } };
    },
  });
  expect((await showQueue(service, "orders")).data).toMatchObject({ problems: [] });
});
