// tags: nightly
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, describe, expect, it } from "vitest";
import { secondsOf } from "../../../cli/command.ts";
import { useService } from "../../support/service.ts";
import {
  bodiesOf,
  browseAll,
  countsOf,
  enqueueBodies,
  expectRefused,
  newQueue,
  take,
} from "../../support/steps/moves.ts";
import { withPriorities } from "../../support/steps/priorities.ts";
import { delayedOn } from "../../support/steps/times.ts";
import { argumentsOf, bundled, callCairn, type Ran } from "./cairn.ts";

const script = await bundled();
const service = useService();
const c = service.client;
const folder = mkdtempSync(join(tmpdir(), "cairn-everyday-"));
afterAll(() => rmSync(folder, { recursive: true }));

/** Types lines into a shell, which stops at the first failure. */
const shell = async (lines: string): Promise<Ran> => {
  const child = spawn("bash", ["-ec", `cairn() { "$NODE" "$SCRIPT" "$@"; }\n${lines}`], {
    cwd: folder,
    env: { ...process.env, NODE: process.execPath, SCRIPT: script, CAIRN_URL: service.baseUrl },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
  return { code, out, err };
};

const output = async (lines: string): Promise<string> => {
  const { out, ...rest } = await shell(lines);
  expect(rest).toEqual({ code: 0, err: "" });
  return out;
};

/** For a command that uses neither input nor output of the shell. */
const call = (line: string): Promise<Ran> => callCairn(argumentsOf(line), { CAIRN_URL: service.baseUrl });

/** Calls one such command for each line, and returns their output. */
const calls = async (lines: string): Promise<string> => {
  let all = "";
  for (const line of lines.trim().split("\n")) {
    const { out, ...rest } = await call(line);
    expect(rest, line).toEqual({ code: 0, err: "" });
    all += out;
  }
  return all;
};

const failure = (words: string): Ran => ({ code: 1, out: "", err: expect.stringContaining(words) });

it("a queue is created and changed, and deleted with its messages only on request", async () => {
  await calls(`
    cairn create 404
    cairn create -- -dl
    cairn create orders --set deadLetterQueue=404 --set leaseSeconds=7
    cairn change orders --set maxDeliveries=3
    cairn send orders tea`);
  expect((await c.getQueue("orders")).body).toMatchObject({
    deadLetterQueue: "404",
    leaseSeconds: 7,
    maxDeliveries: 3,
  });
  expect(await call("cairn delete 404")).toEqual(failure("orders"));
  expect(await call("cairn delete orders")).toEqual(failure("cairn delete orders --with-messages"));
  expect(await bodiesOf(c, "orders")).toEqual(["tea"]);
  await calls("cairn delete 404 --force\ncairn delete orders --with-messages\ncairn delete -- -dl");
  for (const queue of ["404", "orders", "-dl"]) expectRefused(await c.getQueue(queue), "not-found");
});

it("a queue is paused and resumed, and shows its optional settings", async () => {
  const shown = await calls(`
    cairn create mails --set priorities=3 --set maxPerGroup=4 --set rate-limit=500/15m
    cairn pause mails
    cairn queue mails`);
  expect(shown).toMatch(/state +paused.*500 in 900 s.*4 messages of a group at once.*3 lanes/s);
  await enqueueBodies(c, "mails", ["tea"]);
  expect(await take(c, "mails")).toEqual([]);
  expect(await calls("cairn resume mails")).toContain("Queue mails is resumed.");
  expect(await take(c, "mails")).toHaveLength(1);
});

it("JSON, text and bytes arrive unchanged", async () => {
  const queue = await newQueue(c);
  await output(String.raw`
    printf '\x00\xff\n\x01' > bytes
    cairn send ${queue} < bytes
    cairn send ${queue} '{"id": 9007199254740993}'
    echo grüße | cairn send ${queue}`);
  expect((await browseAll(c, queue)).map(({ contentType }) => contentType)).toEqual([
    "application/octet-stream",
    "application/json",
    "text/plain",
  ]);
  await output(`cairn receive ${queue} > copy; cmp bytes copy`);
  expect(await output(`cairn receive ${queue} --all`)).toBe('{"id": 9007199254740993}\ngrüße\n');
  expect(await shell(`cairn receive ${queue}`)).toEqual({
    code: 2,
    out: "",
    err: `cairn: ${queue} had no message available\n`,
  });
  expect(await countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
});

it("JSON in UTF-16 arrives as JSON, and other text that is not UTF-8 as bytes, each with a word", async () => {
  const queue = await newQueue(c);
  const json = '{"item":"grüße"}\r\n';
  const files = {
    little: Buffer.from(`\uFEFF${json}`, "utf16le"),
    big: Buffer.from(json, "utf16le").swap16(),
    text: Buffer.from("\uFEFFhello", "utf16le"),
    latin: Buffer.from(json, "latin1"),
  };
  for (const [name, bytes] of Object.entries(files)) {
    writeFileSync(join(folder, name), bytes);
    const words = name === "little" || name === "big" ? "sent in UTF-8" : "sent as bytes";
    expect(await shell(`cairn send ${queue} <${name}`)).toMatchObject({ code: 0, err: expect.stringContaining(words) });
  }
  await output(`cairn send ${queue} --content-type application/octet-stream <little`);

  const asJson = { body: json, contentType: "application/json" };
  const asBytes = [files.text, files.latin, files.little].map((bytes) => ({ body: bytes.toString("base64") }));
  expect(await browseAll(c, queue)).toMatchObject([asJson, asJson, ...asBytes]);
});

it("JSON Lines are refused with advice that works", async () => {
  const queue = await newQueue(c);
  const send = `printf '{"a":1}\\r\\n{"a":2}\\r\\n' | cairn send ${queue}`;
  expect(await shell(send)).toEqual(failure("2 lines of JSON, but a call sends one message"));
  await output(`${send} --content-type application/jsonl`);
  expect(await bodiesOf(c, queue)).toEqual(['{"a":1}\r\n{"a":2}\r\n']);
});

it.each([
  ["30s", 30],
  ["5 min", 300],
  [" 2 Hours\r", 7_200],
  ["1.1h", 3_960],
  ["1h30m", 5_400],
  ["0.2 seconds", 1],
  ["1 day", 86_400],
  ["2w", 1_209_600],
  ["1 week 1d", 691_200],
  ["1500ms", 2],
])("the time %j is %d seconds", (text, seconds) => {
  expect(secondsOf(text)).toBe(seconds);
});

it.each(["", "5", "5 months", "1y", "-5m", "1,5h", "1h30"])("the time %j is refused", (text) => {
  expect(() => secondsOf(text)).toThrow("such as 30s");
});

it("a setting may be written like an option", async () => {
  const queue = await newQueue(c);
  const changed = await call(`cairn change ${queue} --set max-deliveries=3 --set $'lease_seconds = 7\\r'`);
  expect(changed).toMatchObject({ code: 0, err: "" });
  expect((await c.getQueue(queue)).body).toMatchObject({ maxDeliveries: 3, leaseSeconds: 7 });
});

it("send sets a message's fields, and receive --json waits for it and prints them", async () => {
  const queue = await newQueue(c);
  const send = `cairn send ${queue} '\u009b' --id m --group g --header a=b=c --ttl 1h --delay 3s --deduplication-id d`;
  expect(await calls(`${send}\n${send}`)).toBe(
    `Sent message m to ${queue}.\nNot sent again: it is a duplicate of message m.\n`,
  );
  const line = await output(`cairn receive ${queue} --json --wait 1m`);
  expect(line).toMatch(/^[ -~]+\n$/);
  expect(JSON.parse(line)).toMatchObject({
    body: "\u009b",
    group: "g",
    headers: { a: "b=c" },
    ttlSeconds: 3600,
    delaySeconds: 3,
  });
});

it("send and publish take a time, but not with a delay", async () => {
  const [queue, at] = [await newQueue(c), Date.now() + 3_600_000];
  await calls(`cairn exchange bind amq.direct ${queue} --key ${queue}
    cairn send ${queue} a --at ${new Date(at).toISOString()}
    cairn publish amq.direct b --key ${queue} --at ${at + 1}`);
  expect((await shell(`cairn send ${queue} c --at ${at} --delay 1s`)).err).toContain("only one of --at and --delay");
  expect(await delayedOn(c, queue)).toEqual({ a: at, b: at + 1 });
});

it("send names --at for a time that is too late, and not the delay that stands for it", async () => {
  const queue = await newQueue(c, [], { retentionSeconds: 600 });
  const refusalOf = async (days: number) =>
    (await shell(`cairn send ${queue} a --at ${Date.now() + days * 86_400_000}`)).err;
  expect(await refusalOf(1)).toContain("at must be less than 600 seconds ahead");
  expect(await refusalOf(4_000)).toBe("cairn: --at must be at most ten years ahead\n");
});

it("send sets a priority, and messages shows it", async () => {
  const queue = await newQueue(c, ["plain"], withPriorities(2));
  await calls(`cairn send ${queue} urgent --priority 9`);
  expect(await calls(`cairn messages ${queue}`)).toMatch(/priority.*\n.* 9 +urgent\n.* - +plain\n/i);
});

it.each([
  ['cairn send Q {"a":1}', "begins like JSON"],
  ["printf '// an order\\n{\"a\": 1}' | cairn send Q", "JSON with a comment"],
  ["cairn send Q [1,2,]", "begins like JSON"],
  ["cairn send Q", "there is no body"],
  ["yes | cairn send Q", "at most 1048576 bytes"],
  ["cairn send Q two words", "too many arguments"],
  ["cairn send Q a --header color", "NAME=VALUE"],
  ["cairn send Q a --priority high", "from 0 to 9"],
  ["cairn receive Q --count 0", "whole number"],
  ["cairn receive Q/", "not the name of a queue"],
  ["cairn receive Q-other", "does not exist"],
  ["cairn exchange delete ..", "not the name of an exchange"],
])("%s is refused, and changes nothing", async (line, words) => {
  const queue = await newQueue(c, ["kept"]);
  const usesStreams = /(send|receive) Q\S*$/.test(line);
  expect(await (usesStreams ? shell : call)(line.replace("Q", queue))).toEqual(failure(words));
  expect(await bodiesOf(c, queue)).toEqual(["kept"]);
});

describe("receive loses nothing, even where a second delivery is not allowed", () => {
  /** More than a pipe holds. */
  const large = "x".repeat(1_000_000);
  const follow = (queue: string) =>
    spawn(process.execPath, [script, "receive", queue, "--follow", "--url", service.baseUrl]);

  it.each([
    ["its output is closed", "cairn receive Q >&-", "the output is closed"],
    ["the device is full", "cairn receive Q > /dev/full", "ENOSPC"],
    ["the file takes only a part", "ulimit -f 500; cairn receive Q > part", "EFBIG"],
    ["the reader leaves within a message", "set -o pipefail; cairn receive Q | head -c 1 > first", "stays in"],
  ])("when %s", async (_, line, words) => {
    const queue = await newQueue(c, [large], { maxDeliveries: 1 });
    expect(await shell(line.replace("Q", queue))).toEqual(failure(words));
    expect(await take(c, queue)).toMatchObject([{ deliveryCount: 1 }]);
  });

  it("when the reader leaves between two messages", async () => {
    const queue = await newQueue(c, ["a"], { maxDeliveries: 1 });
    const child = follow(queue);
    const exited = once(child, "exit");
    expect(String(await once(child.stdout, "data"))).toBe("a\n");
    await once(child.stdout.destroy(), "close");
    await enqueueBodies(c, queue, ["b", "c"]);
    expect(await exited).toEqual([1, null]);
    expect(await bodiesOf(c, queue)).toEqual(["b", "c"]);
  });

  it("at Ctrl-C while the reader is stuck", async () => {
    const queue = await newQueue(c, [large], { maxDeliveries: 1 });
    const child = follow(queue);
    await once(child.stdout, "readable");
    child.kill("SIGINT");
    expect(await once(child, "exit")).toEqual([1, null]);
    expect(await take(c, queue)).toMatchObject([{ deliveryCount: 1 }]);
  });

  it("at Ctrl-C while it waits", async () => {
    const queue = await newQueue(c, ["a"], { maxDeliveries: 1 });
    const child = follow(queue);
    await expect.poll(() => countsOf(c, queue)).toEqual({ available: 0, leased: 0, held: 0 });
    child.kill("SIGINT");
    expect(await once(child, "exit")).toEqual([0, null]);
    await enqueueBodies(c, queue, ["b"]);
    expect(await take(c, queue)).toMatchObject([{ body: "b" }]);
  });
});

it("exchanges are created, bound, shown, published to, unbound and deleted", async () => {
  const [paid, red] = [await newQueue(c), await newQueue(c)];
  await calls(`
    cairn exchange create rest --type headers
    cairn exchange create events --alternate-exchange rest
    cairn exchange bind events ${paid} --key '#.paid'
    cairn exchange bind rest ${red} --header color=red --header size=3 --any
    cairn publish events first --key order.paid
    cairn publish events second --header color=red`);
  expect([await bodiesOf(c, paid), await bodiesOf(c, red)]).toEqual([["first"], ["second"]]);
  expect(await calls("cairn exchange show events")).toContain(`${paid}  "#.paid"`);
  await calls(`cairn exchange unbind events ${paid} --key '#.paid'`);
  expect(await call("cairn publish events third --key order.paid")).toEqual(failure("queue"));
  await calls("cairn exchange delete events");
  expectRefused(await c.getExchange("events"), "not-found");
});

it("the commands of docs/reference/command.md run as printed", async () => {
  const page = readFileSync(new URL("../../../docs/reference/command.md", import.meta.url), "utf8");
  expect(await output(/```sh\n(.*?)```/s.exec(page)?.[1] ?? "")).toContain('\n{"item":"coffee"}\n');
  expect(JSON.parse(readFileSync(join(folder, "sales.jsonl"), "utf8"))).toMatchObject({ body: '{"item":"tea"}\n' });
});
