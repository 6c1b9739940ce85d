// tags: not-on-postgres-store
/** What callers send who write JSON by hand, or with the libraries of other languages. */
import { brotliCompressSync, gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { useHttpApi } from "../support/http-api.ts";
import { newXid } from "../support/names.ts";
import { browseAll, expectOk, expectRefused, newQueue, take } from "../support/steps/moves.ts";

const { client: c } = await useHttpApi();

const enqueue = (queue: string, body: string | Buffer, headers: Record<string, string> = {}) =>
  c.call("POST", `/queues/${queue}/messages`, { rawBody: new Uint8Array(Buffer.from(body)), headers });

describe("null", () => {
  it("is an absent field", async () => {
    const queue = await newQueue(c);
    expectOk(await c.call("PUT", `/queues/${queue}`, { body: { leaseSeconds: null, maxDeliveries: null } }));
    expectOk(await enqueue(queue, '{"messages":[{"body":"x","headers":null,"group":null,"bodyEncoding":null}]}'), 201);
    const [delivery] = await take(c, queue);
    expect(delivery).toMatchObject({ body: "x", bodyEncoding: "utf8" });
    expect(delivery).not.toHaveProperty("group");
    const body = { deliveryIds: [delivery?.deliveryId], delaySeconds: null, reason: null };
    expectOk(await c.call("POST", "/deliveries/release", { body }));
  });

  it("leaves the work of a branch the same, also in the fields of the other destination", async () => {
    const queue = await newQueue(c);
    const path = `/dtx/${newXid()}/prepare`;
    expectOk(await c.call("POST", path, { body: { enqueue: [{ queue, messages: [{ body: "x" }] }] } }));
    const target = { queue, exchange: null, routingKey: null, messages: [{ body: "x", deliveryMode: null }] };
    const again = await c.call("POST", path, { body: { accept: null, enqueue: [target] } });
    expect(again.body).toMatchObject({ remembered: true });
  });

  it("removes a setting that may be null, and keeps the others", async () => {
    const queue = await newQueue(c, [], { leaseSeconds: 7, messageTtlSeconds: 60 });
    const changed = await c.call("PATCH", `/queues/${queue}`, {
      body: { leaseSeconds: null, messageTtlSeconds: null },
    });
    expect(changed.body).toMatchObject({ leaseSeconds: 7, messageTtlSeconds: null });
  });

  it("as the list of a purge deletes nothing", async () => {
    const queue = await newQueue(c, ["a"]);
    const { problem } = await c.call("POST", `/queues/${queue}/purge`, { body: { sequences: null } });
    expect(problem?.detail).toContain("leave the field out for all messages");
    expect(await browseAll(c, queue)).toHaveLength(1);
  });
});

describe("a number", () => {
  const changed =
    "9007199254740993 -9007199254740993 9007199254740993.0 9.007199254740993E15 1152921504606846976 3.14159265358979323846 1e-999 1e999";
  it.each(changed.split(" "))("%s would change, and is refused", async (number) => {
    const queue = await newQueue(c);
    const message = expect.stringContaining("send it as a string");
    const sent = await enqueue(queue, `{"messages":[{"body":"\\\\","headers":{"id": ${number}}}]}`);
    expect(sent.problem?.errors).toEqual([{ path: "messages[0].headers.id", message }]);
    const rawBody = `{"queue":"${queue}","arguments":{"id":${number}}}`;
    const bound = await c.call("PUT", "/exchanges/amq.match/bindings", { rawBody });
    expect(bound.problem?.errors).toEqual([{ path: "arguments.id", message }]);
  });

  const kept =
    "9007199254740992 1700000000000000000 0.30000000000000004 0.10000000000000001 1.50000000000000000000 -1.0E+21 4.9E-324 0e0";
  it.each(kept.split(" "))("%s arrives, like any number in a text", async (number) => {
    const queue = await newQueue(c);
    const body = '{"id":9007199254740993}';
    expectOk(await enqueue(queue, `{"messages":[{"body":${JSON.stringify(body)},"headers":{"n":${number}}}]}`), 201);
    expect(await take(c, queue)).toMatchObject([{ body, headers: { n: Number(number) } }]);
  });
});

describe("a body", () => {
  const valid = '{"messages":[{"body":"naïve"}]}';
  const form = 'A body looks like this: {"messages":[{"body":"hello"}]}';

  it.each<[string, string | Buffer, Record<string, string>?]>([
    ["line 1, column 28: remove the trailing comma", '{"messages":[{"body":",]"},]}'],
    ["line 2, column 1: remove the trailing comma", '{"messages":[],\n}'],
    ["line 2, column 3: remove the comment", '{\n  // one\n  "messages":[]}'],
    ["line 1, column 1: remove the comment", "/* one */ {}"],
    ["line 1, column 2: use straight double quotes", "{'messages':[]}"],
    ["line 1, column 15: there must be a JSON value", '{"a":[ ],"b": None}'],
    ["line 1, column 6: send NaN and Infinity as strings", '{"a":NaN}'],
    ["line 1, column 7: bad control character", '{"a":"\n"}'],
    ["line 1, column 14: it ends too early", '{"messages":['],
    ["compressed with gzip", gzipSync(valid)],
    ["compressed with br", brotliCompressSync(valid), { "content-encoding": "br" }],
    ["is UTF-16", Buffer.from("{}", "utf16le")],
    ["is UTF-16", Buffer.from(`\ufeff${valid}`, "utf16le").swap16()],
    ["not UTF-8 at line 1, column 25", Buffer.from(valid, "latin1")],
    [form, '{"body":"x"}'],
    [form, '[{"body":"x"}]'],
    [form, '{"messages":["x"]}'],
    [form, '{"messages":{"body":"x"}}'],
    ['send JSON as text, as in {"body":"{\\"id\\":1}"', '{"messages":[{"body":{"id":1}}]}'],
  ])("is refused with its cause: %s", async (cause, body, headers = {}) => {
    const answer = await enqueue("q", body, headers);
    expectRefused(answer, "invalid-argument");
    expect(answer.problem?.detail).toContain(cause);
  });

  it("may begin with a byte order mark", async () => {
    expectOk(await enqueue(await newQueue(c), `\ufeff${valid}`), 201);
  });
});
