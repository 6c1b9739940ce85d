// tags: nightly
/** The widest and deepest bodies that fit into a request, against a process with a heap of 512 MB. */
import { beforeAll, expect, test } from "vitest";
import { routes } from "../../../shared/api/routes.ts";
import { newXid } from "../../support/names.ts";
import { useService } from "../../support/service.ts";
import { expectOk, expectRefused } from "../../support/steps/moves.ts";
import { isFull, sampleOf } from "../../support/suite/size.ts";

const c = useService({ NODE_OPTIONS: "--max-old-space-size=512" }).client;

beforeAll(() => c.declare("q"));

const list = (length: number, entry: string): string => `[${Array(length).fill(entry)}]`;
const fields = (length: number, value: string): string =>
  `{${Array.from({ length }, (_, i) => `"k${i.toString(36)}":${value}`)}}`;
const withHeaders = (count: number, value: string): string => `{"body":"","headers":${fields(count, value)}}`;
const work = (targets: number, messages: number, message: string, to = '"queue":"q"'): string =>
  `{"enqueue":${list(targets, `{${to},"messages":${list(messages, message)}}`)}}`;

const prepare = (rawBody: string) => c.call("POST", `/dtx/${newXid()}/prepare`, { rawBody });

test.each<[string, () => string]>([
  ["500 × 500 wrong messages", () => work(500, 500, '{"text":1}')],
  ["500 × 500 valid messages", () => work(500, 500, '{"body":""}')],
  [
    "100 × 500 messages with many errors",
    () => work(100, 500, '{"group":"","replyTo":"","priority":10,"headers":1,"a":1}'),
  ],
  ["100 × 500 valid messages", () => work(100, 500, '{"body":"","group":null}')],
  ["50 × 500 valid messages", () => work(50, 500, '{"body":""}')],
  ["1,500,000 messages", () => work(1, 1_500_000, "{}")],
  ["1,500,000 destinations", () => `{"enqueue":${list(1_500_000, "{}")}}`],
  ["2,500,000 delivery ids", () => `{"accept":${list(2_500_000, "1")}}`],
  ["200,000 null headers", () => work(1, 1, withHeaders(200_000, "null"))],
  ["400,000 valid headers", () => work(1, 1, withHeaders(400_000, "1"))],
  ["300,000 rounded headers", () => work(1, 1, withHeaders(300_000, "1e-999"))],
  ["500 × 700 null headers", () => work(1, 500, withHeaders(700, "null"))],
  ["400,000 unknown fields", () => work(1, 1, fields(400_000, "1"))],
  ["a number of 5,000,000 digits", () => work(1, 1, withHeaders(1, `1.${"0".repeat(5_000_000)}1`))],
  ["2,500,000 nested lists", () => `{"a":1e999,"enqueue":${"[".repeat(2_500_000)}${"]".repeat(2_500_000)}}`],
  ["an error after 1,700,000 escapes", () => `["${"\\n".repeat(1_700_000)}",]`],
  ["an error after 1,000,000 strings", () => `[${'"",'.repeat(1_000_000)}]`],
  ["an error after 2,500,000 lines", () => `[${"\n".repeat(2_500_000)}1,]`],
])("a prepare with %s is refused", async (_what, body) => {
  const answer = await prepare(body());
  expectRefused(answer, "invalid-argument");
  expect(answer.problem?.errors?.length).toBeLessThanOrEqual(20);
});

const wideLists = ["messages", "deliveryIds", "sequences", "accept"].map((name) => `"${name}":${list(150_000, "0")}`);
const wideEverywhere = `{${wideLists},"arguments":${fields(150_000, "[]")}}`;

const writing = routes.filter(({ method }) => method !== "GET");

test.each(sampleOf(writing, 4))("$method $path refuses wide fields", async (route) => {
  const path = route.path.replace("{xid}", newXid()).replace(/\{\w+\}/, "q");
  expectRefused(await c.call(route.method, path, { rawBody: wideEverywhere }), "invalid-argument");
});

if (isFull)
  test("work for 500 queues is refused before it is copied or written", async () => {
    for (let i = 0; i < 500; i++) {
      await c.declare(`q${i}`);
      await c.bind("amq.fanout", { queue: `q${i}` });
    }
    for (const [targets, messages, bytes] of [
      [90, 500, 0],
      [500, 1, 0],
      [1, 1, 250_000],
    ] as const) {
      const answer = await prepare(
        work(targets, messages, `{"body":"${"x".repeat(bytes)}"}`, '"exchange":"amq.fanout"'),
      );
      expectRefused(answer, "invalid-argument");
      expect(answer.receipt.wru).toBe(0);
      expect(answer.receipt.rru).toBeLessThan(1_000);
    }
  });

test("the largest work is prepared", async () => {
  expectOk(await prepare(work(18, 500, '{"body":""}')));
  expectOk(await prepare(work(78, 500, '{"body":""}', '"exchange":"amq.direct"')));
});

test("a wrong message at the end of large work is named", async () => {
  const { problem } = await prepare(work(3, 500, '{"body":""}').replace(/\{"body":""\}\]\}\]\}$/, "{}]}]}"));
  expect(problem?.errors).toEqual([{ path: "enqueue[2].messages[499].body", message: "is required" }]);
});

test("a send in steps of 50,000 messages with many errors is refused", async () => {
  const rawBody = `{"inSteps":true,"messages":${list(50_000, '{"group":"","replyTo":"","priority":10,"headers":1,"a":1}')}}`;
  expectRefused(await c.call("POST", "/queues/q/messages", { rawBody }), "invalid-argument");
});
