// tags: not-on-postgres-store
import { describe, expect, test } from "vitest";
import * as z from "zod";
import { localRoutes } from "../../../local/service.ts";
import { routes } from "../../../shared/api/routes.ts";
import { scopeOfAction, sqsFunction } from "../../../shared/api/sqs.ts";
import { isForLimited } from "../../../shared/edge/http/rights.ts";
import { bodiesOf, enqueueBodies, expectOk, take } from "../../support/steps/moves.ts";
import { beat, neglect, outboxOf } from "../../support/steps/outboxes.ts";
import { earlyBody, packXids, takeAhead } from "../../support/steps/packs.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { clientXid, DATABASE, twoTeams } from "./teams.ts";

const messages = [{ body: "x" }];
const timer = { message: { body: "x" }, inSeconds: 3_600 };

/** `id` is that of a delivery from the queue `name`. */
type Attempt = (name: string, id: string) => readonly [path: string, body?: object];

const works: readonly (readonly [right: string, (name: string, id: string) => object])[] = [
  ["receive", (_, id) => ({ accept: [id] })],
  ["send", (queue) => ({ enqueue: ["ours", queue].map((queue) => ({ queue, messages })) })],
  ["publish", (exchange) => ({ enqueue: [{ exchange, messages }] })],
  ["send", (queue) => ({ timers: [{ queue, key: clientXid().slice(-9), ...timer }] })],
  ["send", (queue) => ({ timers: [{ queue, key: clientXid().slice(-9), cancel: true }] })],
];

const withWork = (wrap: (work: object) => ReturnType<Attempt>) =>
  works.map(([right, work]) => [right, (name: string, id: string) => wrap(work(name, id))] as const);

const settling = (verb: string, more = {}) =>
  [["receive", (_: string, id: string) => [`/deliveries/${verb}`, { deliveryIds: [id], ...more }] as const]] as const;

/** The last byte of its gtrid is the number of its parts. */
const pack = (queues: readonly string[], ofParts: readonly string[]): ReturnType<Attempt> => [
  `/dtx/${clientXid().slice(0, -1)}02./prepare`,
  { enqueue: queues.map((queue) => ({ queue, messages })), parts: ofParts.map((queue) => [0, [queue]]) },
];

/** Each route that a limited token may call, with each place where it can name a queue or an exchange. */
const allowed: Readonly<Record<string, readonly (readonly [right: string, Attempt])[]>> = {
  "POST /queues/{queue}/messages": [["send", (name) => [`/queues/${name}/messages`, { messages }]]],
  "POST /queues/{queue}/deliveries": [
    ["receive", (name) => [`/queues/${name}/deliveries`]],
    ["receive", (_, id) => ["/queues/ours/deliveries", { accept: [id] }]],
  ],
  "PUT /queues/{queue}/timers/{key}": [["send", (name) => [`/queues/${name}/timers/k`, timer]]],
  "DELETE /queues/{queue}/timers/{key}": [["send", (name) => [`/queues/${name}/timers/k`]]],
  "GET /queues/{queue}/keys": [["receive", (name) => [`/queues/${name}/keys?key=k`]]],
  "GET /queues/{queue}/outcomes": [["receive", (name) => [`/queues/${name}/outcomes?key=k`]]],
  "DELETE /queues/{queue}/keys": [["send", (name) => [`/queues/${name}/keys?key=k`]]],
  "GET /queues/{queue}/settings": [["send", (name) => [`/queues/${name}/settings`]]],
  "POST /exchanges/{exchange}/messages": [["publish", (name) => [`/exchanges/${name}/messages`, { messages }]]],
  "POST /deliveries/accept": settling("accept"),
  "POST /deliveries/release": settling("release"),
  "POST /deliveries/reject": settling("reject"),
  "POST /deliveries/extend": settling("extend", { leaseSeconds: 3_600 }),
  "POST /dtx": withWork((work) => [
    "/dtx",
    {
      prepare: [
        { xid: clientXid(), enqueue: [{ queue: "ours", messages }] },
        { xid: clientXid(), ...work },
      ],
    },
  ]),
  "POST /dtx/{xid}/prepare": [
    ...withWork((work) => [`/dtx/${clientXid()}/prepare`, work]),
    ["send", (name) => pack(["ours", name], ["ours", name])],
    ["send", (name) => pack(["ours", "ours"], ["ours", name])],
  ],
  "POST /dtx/{xid}/commit": withWork((work) => [`/dtx/${clientXid()}/commit`, { ...work, onePhase: true }]),
  // It needs a prepared branch, so it has a test of its own.
  "POST /consumers/{queue}/commit": [],
  "POST /dtx/{xid}/rollback": [],
  "POST /dtx/{xid}/forget": [],
  "GET /dtx/{xid}": [],
  "GET /dtx": [],
  "GET /sessions/{session}": [],
  "PUT /sessions/{session}": [],
  "GET /cohorts": [],
  "GET /store/status": [],
  "POST /waits/end": [],
};

/** Both queues have a timer, and a message with a key. */
async function inUse() {
  const teams = await twoTeams();
  const { root } = teams;
  for (const name of ["ours", "theirs"]) expectOk(await root.call("PUT", `/queues/${name}/timers/k`, { body: timer }));
  for (const name of ["ours", "theirs"])
    expectOk(await root.enqueue(name, [{ body: "x", key: "k", delaySeconds: 600 }]), 201);
  const deliveryFrom = async (name: string) => {
    await enqueueBodies(root, name, ["a", "b"]);
    return String((await take(root, name, 1, 600))[0]?.deliveryId);
  };
  return { ...teams, deliveryFrom };
}

describe("over HTTP", () => {
  test("a call with another team's queue names the missing right, and changes nothing", async () => {
    const { shop, records, deliveryFrom } = await inUse();
    for (const [route, attempts] of Object.entries(allowed)) {
      for (const [right, attempt] of attempts) {
        const call = (name: string, id: string) => {
          const [path, body] = attempt(name, id);
          return shop.call(String(route.split(" ")[0]), path, { body });
        };
        const [ours, theirs] = [await deliveryFrom("ours"), await deliveryFrom("theirs")];
        const before = await records();
        const { problem, receipt } = await call("theirs", theirs);
        expect(problem, route).toMatchObject({
          code: "forbidden",
          detail: expect.stringContaining(`lacks the right ${right}=theirs: add`),
          errors: [{ path: "token", message: `lacks the right ${right}=theirs` }],
        });
        expect(receipt, route).toEqual({ wru: 0, rru: 0 });
        expect(await records(), route).toEqual(before);
        expect(JSON.stringify((await call("ours", ours)).body), route).not.toContain("problem");
      }
    }
  });

  test("the counts of a cohort name no queue", async () => {
    const { shop } = await inUse();
    expect((await shop.call("GET", "/cohorts?id=june&timers=true")).problem).toMatchObject({ code: "forbidden" });
  });

  test("a commit acquires only from a queue that the token may receive from", async () => {
    const { shop, records } = await inUse();
    const xid = clientXid();
    expectOk(await shop.prepare(xid, { enqueue: [{ queue: "ours", messages }] }));
    const commit = (name: string) => shop.call("POST", `/consumers/${name}/commit`, { body: { xid } });
    const before = await records();
    for (const name of ["theirs", "out"])
      expect((await commit(name)).problem?.detail).toContain(`lacks the right receive=${name}`);
    expect(await records()).toEqual(before);
    expect(expectOk(await commit("ours"))).toMatchObject({ deliveries: messages });
  });

  test("all other routes are refused, even for the token's own queue", async () => {
    const { raw, records, deliveryFrom } = await inUse();
    await Promise.all(["ours", "theirs"].map(deliveryFrom));
    const before = await records();
    for (const { method, path, scopes, lambda } of localRoutes) {
      const route = `${method} ${path}`;
      expect(isForLimited(route), route).toBe(route in allowed);
      if (route in allowed || scopes === "public" || lambda === sqsFunction.lambda) continue;
      for (const name of ["ours", "theirs"]) {
        const own = path.replace("{xid}", clientXid()).replace("{session}", `db-${DATABASE}`);
        const text = expect.stringContaining(`may not use ${route}: use a token with the scope ${scopes[0]}`);
        expect(await raw(method, own.replaceAll(/\{\w+\}/g, name))).toEqual({ status: 403, text });
      }
    }
    expect(await records()).toEqual(before);
  });

  test("a relay reports its own database, and can neither see nor silence another", async () => {
    const { root, shop, raw } = await twoTeams();
    const theirs = await neglect(root, () => {}, "theirs");
    const before = await outboxOf(root, theirs);
    expectOk(await beat(shop, DATABASE, { name: "theirs", periodSeconds: 30 }), 201);
    expect(await outboxOf(root, DATABASE)).toHaveProperty("relay");
    for (const path of ["/outboxes", "/metrics", "/sessions"]) expect((await raw("GET", path)).status).toBe(403);
    for (const path of [`/outboxes/${theirs}`, `/sessions/db-${theirs}`])
      expect((await raw("DELETE", path)).status).toBe(403);
    expect((await raw("GET", "/store/status")).text).not.toContain(theirs);
    expect(await outboxOf(root, theirs)).toEqual(before);
  });

  test("branches and sessions whose names can be guessed are out of reach", async () => {
    const { root, shop, records } = await twoTeams();
    const xids = ["1.6f.01", "1129467393.6f.", `${clientXid()}01`, clientXid().replace(/^\d+/, "7")];
    for (const xid of xids) {
      expectOk(await root.call("POST", `/dtx/${xid}/prepare`, { body: { enqueue: [{ queue: "theirs", messages }] } }));
    }
    const { epoch } = expectOk(await root.attach("billing"), 201);
    const session = { session: "billing", "session-epoch": String(epoch) };
    const before = await records();
    const answers = await Promise.all([
      ...xids.flatMap((xid) => [
        shop.call("GET", `/dtx/${xid}`),
        shop.call("POST", "/consumers/ours/commit", { body: { xid } }),
        ...["prepare", "commit", "rollback", "forget"].map((verb) => shop.call("POST", `/dtx/${xid}/${verb}`)),
        ...["prepare", "commit"].map((verb) => shop.call("POST", "/dtx", { body: { [verb]: [{ xid }] } })),
      ]),
      ...["", "?xidPrefix=1", "?xidPrefix=1129467393.", `?xidPrefix=1129467393.${DATABASE.slice(0, -1)}`].map((query) =>
        shop.call("GET", `/dtx${query}`),
      ),
      ...["GET", "PUT"].flatMap((method) => ["billing", "db-1"].map((name) => shop.call(method, `/sessions/${name}`))),
      ...[session, { xid: "1.6f.01" }, { ...session, prefer: "respond-async" }].map((headers) =>
        shop.call("POST", "/queues/ours/messages", { headers, body: { messages } }),
      ),
    ]);
    for (const { problem } of answers) expect(problem?.detail).toContain("limited to some queues may not use");
    expect(await records()).toEqual(before);
  });

  test("the programs of one database end each other's branches, whatever their rights", async () => {
    const { root, shop } = await twoTeams();
    const [committed, rolledBack] = [clientXid(), clientXid()];
    for (const xid of [committed, rolledBack]) {
      const enqueue = [{ queue: "theirs", messages: [{ body: xid }] }];
      expectOk(await root.call("POST", `/dtx/${xid}/prepare`, { body: { enqueue } }));
    }
    const path = `/dtx?xidPrefix=1129467393.${DATABASE}`;
    expect((await shop.call("GET", path)).body).toEqual((await root.call("GET", "/dtx")).body);
    expectOk(await shop.call("POST", `/dtx/${committed}/commit`));
    expectOk(await shop.call("POST", `/dtx/${rolledBack}/rollback`));
    expect(await bodiesOf(root, "theirs")).toEqual([committed]);
  });

  test("a right is for one kind of call, and for a whole name or a prefix", async () => {
    const { shop } = await twoTeams();
    // 404: the call was allowed, and has found no queue.
    const allowedOf = async (path: (name: string) => string, body?: object) => {
      const names = ["in", "out", "outer", "OUT", "ou", "mail", "mail.", "mail.de", "mailxde", "a.mail.de"];
      const answers = await Promise.all(names.map((name) => shop.call("POST", path(name), { body })));
      return names.filter((_, i) => answers[i]?.status !== 403);
    };
    expect(await allowedOf((name) => `/queues/${name}/messages`, { messages })).toEqual(["out", "mail.", "mail.de"]);
    expect(await allowedOf((name) => `/queues/${name}/deliveries`)).toEqual(["in"]);
    expect(await allowedOf((name) => `/exchanges/${name}/messages`, { messages })).toEqual([]);
  });

  test("the rights cost no table call", async () => {
    const { root, shop } = await twoTeams();
    await enqueueBodies(root, "ours", ["a"]);
    expect((await shop.enqueue("ours", messages)).receipt).toEqual((await root.enqueue("ours", messages)).receipt);
  });
});

/** The names of the fields of all objects in a schema, as paths. */
const fieldsOf = (schema: unknown, path = ""): readonly string[] => {
  const { properties = {}, items = [], prefixItems = [], anyOf = [], oneOf = [] } = Object(schema);
  return [
    ...Object.entries(properties).flatMap(([name, inner]) => [path + name, ...fieldsOf(inner, `${path}${name}.`)]),
    ...[items, prefixItems, anyOf, oneOf].flat().flatMap((inner) => fieldsOf(inner, path)),
  ];
};

test("each request field of these routes is known to the check of rights", () => {
  const fields = routes
    .filter(({ call }) => isForLimited(call))
    .flatMap(({ body, query }) => [body ?? [], query ?? []].flat())
    .flatMap((schema) => fieldsOf(z.toJSONSchema(schema, { io: "input", unrepresentable: "any" })))
    .map((path) => path.replace(/^.*\bmessages?\./, "message.").replace(/^prepare\./, ""));
  // If a new field names a queue, an exchange, a session or a branch, check it in `shared/edge/http/rights.ts`, and try it above.
  const checked =
    "accept commit commit.xid deliveryIds enqueue enqueue.exchange enqueue.queue parts prepare timers timers.queue xid xidPrefix";
  const harmless = `at backoff countDelivery cron cursor delaySeconds drop enqueue.mandatory enqueue.messages enqueue.routingKey
    inSeconds inSteps key leaseSeconds limit mandatory maxMessages maxPerGroup message message.at message.body message.bodyEncoding
    message.contentType message.correlationId message.deduplicationId message.delaySeconds message.deliveryMode message.group
    message.headers message.key message.maxPerTenant message.messageId message.priority message.replyTo message.tenant message.ttlSeconds messages onePhase reason routingKey settle
    state timeZone timeoutSeconds timers.at timers.cancel timers.cron timers.inSeconds timers.key timers.message timers.timeZone
    mark message.mark message.expired cancel progress progress.deliveryId progress.value skipLastDeliveries isolate maxDeliveries
    id afterCohort message.cohort timers.afterCohort timers.timeoutSeconds
    ahead early startedAfterMs runs runs.startedAfterMs runs.durationMs commit.runs commit.runs.startedAfterMs commit.runs.durationMs
    waitSeconds job join lastDelivery unreadable results results.deliveryId results.reason results.value`;
  expect([...new Set(fields)].sort()).toEqual(`${checked} ${harmless}`.split(/\s+/).sort());
});

describe("in the protocols of SQS", () => {
  const entry = (id: string) => ({ MessageBody: "x", ReceiptHandle: id, VisibilityTimeout: 60 });
  const parameters = (name: string, id: string) => ({
    QueueName: name,
    QueueUrl: `http://sqs/000000000000/${name}`,
    ...entry(id),
    Entries: [{ Id: "a", ...entry(id) }],
  });

  async function sqs() {
    const teams = await inUse();
    const call = (action: string, given: object, headers = {}, path = "/") =>
      teams.raw("POST", path, { ...headers, "x-amz-target": `AmazonSQS.${action}` }, JSON.stringify(given));
    return { ...teams, call };
  }

  test("nine actions are allowed, and only for the token's own queues", async () => {
    const { call, raw, records, deliveryFrom } = await sqs();
    const succeeded: string[] = [];
    for (const [action, scope] of Object.entries(scopeOfAction)) {
      const [ours, theirs] = [await deliveryFrom("ours"), await deliveryFrom("theirs")];
      const before = await records();
      const refusals = [
        await call(action, parameters("theirs", theirs)),
        await call(action, parameters("theirs", theirs), {}, `/sqs/${scope}`),
        await call(action, parameters("theirs", theirs), {}, "/000000000000/ours"),
        await raw("GET", `/?Action=${action}&QueueUrl=ours&QueueUrl=theirs&QueueName=ours&QueueName=theirs`),
      ];
      expect(await records(), action).toEqual(before);
      const { status, text } = await call(action, parameters("ours", ours));
      if (status === 200) succeeded.push(action);
      else expect(await records(), action).toEqual(before);
      const why = status === 200 ? `the right ${scope === "send" ? scope : "receive"}=theirs` : `may not use ${action}`;
      for (const refusal of [...refusals, ...(status === 200 ? [] : [{ status, text }])]) {
        expect(refusal, action).toEqual({ status: 403, text: expect.stringContaining(why) });
        expect(refusal.text).toContain("AccessDenied");
      }
    }
    expect(succeeded.join(" ")).toBe(
      "GetQueueAttributes GetQueueUrl SendMessage SendMessageBatch ReceiveMessage DeleteMessage DeleteMessageBatch ChangeMessageVisibility ChangeMessageVisibilityBatch",
    );
  });

  test("the token's own queue is no way to another queue, or into a branch", async () => {
    const { call, root, records, deliveryFrom } = await sqs();
    const theirs = await deliveryFrom("theirs");
    const billing = await root.attached("billing");
    expectOk(await billing.start("1.6f.01"));
    const before = await records();
    for (const action of ["DeleteMessage", "ChangeMessageVisibility"].flatMap((one) => [one, `${one}Batch`])) {
      expect((await call(action, parameters("ours", theirs))).text).toContain("ReceiptHandleIsInvalid");
    }
    for (const refusal of [
      await call("GetQueueUrl", { QueueName: "theirs", QueueUrl: "ours" }),
      await call("SendMessage", { ...parameters("theirs", ""), QueueName: "ours" }),
      await call("SendMessage", parameters("in", "")),
      await call("ReceiveMessage", parameters("out", "")),
      await call("SendMessage", parameters("ours;xid=1.6f.01;session=billing;epoch=1", "")),
      await call("SendMessage", parameters("ours", ""), { xid: "1.6f.01", session: "billing", "session-epoch": "1" }),
    ]) {
      expect(refusal.status, refusal.text).toBe(403);
    }
    expect(await records()).toEqual(before);
  });
});

test("a limited token can run a round, but only with the right to receive", async () => {
  const { root, shop, other } = await twoTeams();
  await enqueueBodies(root, "ours", ["a", "b"]);
  const body = earlyBody((await takeAhead(shop, "ours")).map(({ deliveryId }) => deliveryId));
  const { xid, parts } = packXids(2);
  expect((await other.prepare(xid, body)).status).toBe(403);
  expectOk(await shop.prepare(xid, body));
  const commit = [{ xid: parts[0], runs: [{ startedAfterMs: 1, durationMs: 2 }] }];
  expect(expectOk(await shop.call("POST", "/dtx", { body: { commit } }))).toMatchObject({ commit: [{ xa: "XA_OK" }] });
  expectOk(await shop.rollback(String(parts[1]), { startedAfterMs: 3, countDelivery: false }));
  expect(await bodiesOf(root, "ours")).toEqual(["b"]);
});

test("a limited token can back off, although it can't read the queue's settings", async () => {
  const { root, shop, other } = await twoTeams();
  await enqueueBodies(root, "ours", ["a", "b"]);
  const [a, b] = (await take(shop, "ours", 2)).map(({ deliveryId }) => deliveryId) as [string, string];
  const [xid, options] = [clientXid(), { backoff: true, delaySeconds: 600 }];
  expect((await other.release([a], options)).status).toBe(403);
  expectOk(await shop.release([a], options));
  expectOk(await shop.prepare(xid, { accept: [b] }));
  expectOk(await shop.rollback(xid, options));
  expect(Object.keys(await delayedOn(root, "ours"))).toEqual(["a", "b"]);
});
