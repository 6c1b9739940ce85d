// tags: nightly
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { describe, expect, it } from "vitest";
import { callBranch, newGtrid } from "../../../client/src/coordinator/branch.ts";
import { Cairn } from "../../../client/src/index.ts";
import { xidOf } from "../../../client/src/xid-format.ts";
import manifest from "../../../package.json" with { type: "json" };
import { newXid, unique } from "../../support/names.ts";
import { freePort } from "../../support/servers/free-port.ts";
import { useService } from "../../support/service.ts";
import {
  begin,
  bodiesOf,
  consume,
  endAndPrepare,
  enqueueBodies,
  expectOk,
  newQueues,
  newSession,
  take,
} from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { argumentsOf, callCairn, type Ran, runCairn } from "./cairn.ts";

const service = useService();
const c = service.client;

const cairn = (...args: readonly string[]): Promise<Ran> => callCairn(args, { CAIRN_URL: service.baseUrl });

const json = async (...args: readonly string[]) => JSON.parse((await cairn(...args, "--json")).out);

/** Types the command that this output offers for `purpose`, as an operator would. */
const next = async ({ out }: Ran, purpose: string): Promise<Ran> => {
  const offered = out.split("\n").find((line) => line.startsWith("  cairn ") && line.includes(purpose));
  expect(offered, `"${purpose}" in ${out}`).toBeDefined();
  const [command = ""] = (offered ?? "").trim().split(/ {2,}/);
  return cairn(...argumentsOf(command));
};

/** All messages count as old at once. */
const stuck = (): Promise<Ran> => cairn("queues", "--old", "0s");

const declare = async (settings = {}): Promise<string> => {
  const queue = unique("queue");
  expectOk(await c.declare(queue, settings), 201);
  return queue;
};

describe("an operator who only hears that messages are stuck finds and fixes", () => {
  it("messages that keep failing, however young they are, and runs or deletes them", async () => {
    const queue = await declare();
    await enqueueBodies(c, queue, ["a", "b", "c"]);
    expectOk(await c.enqueue(queue, [{ body: "reminder", delaySeconds: 600 }]), 201);
    const reason = "Error: the \u001b[2Jbank is \u202edown\n    at charge (shop.js:7)\nNext:";
    for (const delaySeconds of [0, 0, 600]) await c.release(idsOf(await take(c, queue, 3)), { reason, delaySeconds });
    const found = await cairn("queues");
    expect(found.code).toBe(2);
    expect(found.out).toContain("3 messages waiting for a retry, one failed 3 times: Error: the [2Jbank is down\n");
    const shown = await next(found, `queue ${queue} `);
    expect(shown.out).toContain("0 available, 0 leased, 4 delayed (3 for a retry)");
    const listed = await next(shown, "the whole error");
    expect(listed.out).toMatch(/failed 3 times, retry in \d+ min +Error: the \[2Jbank is down +a\n/);
    expect(listed.out).toContain(
      "  | Error: the \\u001b[2Jbank is \\u202edown\n  |     at charge (shop.js:7)\n  | Next:\n",
    );
    expect((await next(listed, "delete message 0")).out).toBe(`Deleted 1 message of ${queue}.\n`);
    expect(await next(listed, "deliver message 0")).toMatchObject({
      code: 2,
      out: expect.stringContaining("1 message is not delayed"),
    });
    expect((await next(shown, "retry at once")).out).toContain(`Ended 2 delays of ${queue}.`);
    expect(await bodiesOf(c, queue)).toEqual(["b", "c"]);

    expect((await cairn("queues")).out).toContain("a message keeps failing, delivered 3 times: Error: the");
    await cairn("purge", queue, "--all");
    expect((await cairn("purge", queue, "--all", "--state", "held")).err).toContain("--state must be");
    expect((await cairn("purge", queue, "--all", "--state", "delayed")).out).toContain("Deleted 1 message");
  });

  it("a dead letter by its id, on a queue that many share", async () => {
    const deadLetterQueue = await declare();
    const sources = await newQueues(c, 6, { deadLetterQueue });
    const reject = async (queue = "") => {
      expectOk(await c.enqueue(queue, [{ body: `of ${queue}`, messageId: "order-7" }]), 201);
      await c.reject(idsOf(await take(c, queue)), "no such item");
    };
    for (const queue of [sources[4], sources[2], sources[2]]) await reject(queue);
    // Their random names decide the order.
    const { out } = await cairn("queues");
    expect(out).toMatch(new RegExp(`${sources[2]} .* 2 failed jobs\\n`));
    expect(out).toMatch(new RegExp(`${sources[4]} .* 1 failed job\\n`));
    for (const queue of [sources[0], sources[1], sources[3]]) await reject(queue);
    expect((await cairn("queue", deadLetterQueue)).out).toContain(
      `6 dead letters from ${sources[2]}, ${sources[4]}, ${sources[0]} and 2 other queues\n`,
    );

    const found = await cairn("messages", sources[0] ?? "", "--id", "order-7");
    expect(found.out).toContain(`It is a dead letter in ${deadLetterQueue}:`);
    expect(found.out.match(/ of q\S+/g)).toEqual([` of ${sources[0]}`]);
    await next(found, "once the cause is fixed");
    expect(await bodiesOf(c, sources[0] ?? "")).toEqual([`of ${sources[0]}`]);
    expect((await cairn("messages", sources[5] ?? "", "--id", "order-7")).out).toContain("and no such dead letter in");
    for (const queue of [...sources, deadLetterQueue]) await c.deleteQueue(queue);
  });

  it("a consumer that holds leases", async () => {
    const queue = await declare();
    expectOk(await c.enqueue(queue, [{ body: "a", messageId: "m-a" }, { body: "b" }]), 201);
    const consumer = await newSession(c);
    await take(consumer, queue, 2, 40_000);
    await enqueueBodies(c, queue, ["c"]);
    await take(await newSession(c), queue, 1, 40_000);
    expect((await cairn("queues")).out).toMatch(/--old 10s +see messages that have waited for less than 5 min, too/);
    const found = await stuck();
    expect(found.code).toBe(2);
    expect(found.out).toMatch(new RegExp(`${queue} +3 .*3 messages leased by consumers, the longest running for`));
    const shown = await next(found, `queue ${queue} `);
    expect(shown.out).toContain(`${consumer.context.session} has 2 leases, the longest running for`);
    const ended = await next(shown, "if it hangs");
    expect(ended).toMatchObject({ code: 0, out: expect.stringContaining(`Ended 2 leases of ${queue}`) });
    expect((await cairn("messages", queue, "--id", "m-a")).out).toContain("available, delivered 1 time");
    expect((await consume(c, queue, 2)).map(({ body }) => body)).toEqual(["a", "b"]);
    expect((await next(shown, "from all consumers")).out).toContain("Ended 1 lease");
  });

  it.each([
    ["commit", [], ["bill"]],
    ["rollback", ["order"], []],
  ])("a transaction in doubt, and decides its %s", async (outcome, left, sent) => {
    const [orders, bills] = [await declare(), await declare()];
    await enqueueBodies(c, orders, ["order"]);
    const s = await newSession(c);
    const xid = newXid({ gtrid: Buffer.from(unique("billing")) });
    const branch = await begin(s, xid);
    await consume(branch, orders);
    await enqueueBodies(branch, bills, ["bill"]);
    await endAndPrepare(s, xid);
    const found = await stuck();
    expect(found.out).toContain("1 message held by transactions");
    expect(found.out).toContain("1 transaction in doubt");
    // At first, it looks like an ordinary commit.
    await expect.poll(async () => (await cairn("queue", orders)).out, { interval: 1_000 }).toContain(xid);
    const holder = await next(found, `queue ${orders} `);
    expect(holder.out).toContain(`1 message held by ${xid}\n`);
    const shown = await next(holder, `in-doubt ${xid}`);
    expect(shown.code).toBe(2);
    expect(shown.out).toMatch(new RegExp(`${xid} +billing-.* takes 1 from ${orders}, puts 1 on ${bills}\n`));
    const decided = await next(shown, ` ${outcome} `);
    expect(decided).toMatchObject({ code: 0, err: expect.stringContaining(`The ${outcome} of ${xid}`) });
    expect([await bodiesOf(c, orders), await bodiesOf(c, bills)]).toEqual([left, sent]);
    expect((await cairn("in-doubt")).code).toBe(0);
    expect((await next(decided, "forget")).out).toBe(`Transaction ${xid} is forgotten.\n`);
    expect((await cairn("in-doubt", xid)).out).toContain("ago (…)");
  });

  it("a transaction of a program that uses withPostgres, and starts it again", async () => {
    const work = { accept: [], enqueue: [{ queue: await declare(), messages: [{ body: "order" }] }] };
    const { connection } = new Cairn({ url: service.baseUrl });
    const gtrid = newGtrid();
    await callBranch(connection, gtrid, "prepare", work);
    const shown = await cairn("in-doubt", xidOf(gtrid));
    expect(shown.out).toMatch(
      /are from openCairn, withPostgres, withMysql,\swithDynamo,\sor\scairn\srelay.*Start\ssuch\sa\sprogram/s,
    );
    expect(shown.out).toMatch(
      /PostgreSQL and MySQL: .*cairn_transactions.*DynamoDB: .*cairn#.*cairnOutcome.*only if you are\ssure/s,
    );
    expect(shown.out).not.toContain("transaction manager");
    expect(shown.out).toMatch(/ puts +\S+ +order$/m);
    await callBranch(connection, gtrid, "rollback");
  });

  it("a message that no consumer can handle", async () => {
    const letters = await declare();
    const queue = await declare({ deadLetterQueue: letters, maxDeliveries: 1 });
    await enqueueBodies(c, queue, ["good", "poison\u001b[2J\nfor you"]);
    const [good, poison] = await take(c, queue, 2);
    expectOk(await c.release([good?.deliveryId ?? ""]));
    expectOk(await c.reject([poison?.deliveryId ?? ""], "no such item"));
    expect((await stuck()).out).toMatch(new RegExp(`${queue} +0 .*2 failed jobs`));
    const found = await cairn("queue", letters);
    expect(found.out).toContain(`2 dead letters from ${queue}`);
    const shown = await next(found, `messages ${letters}`);
    expect(shown.out).toMatch(new RegExp(`${queue} +failed 1 time, no reason given +good\n`));
    expect(shown.out).toMatch(new RegExp(`${queue} +rejected: no such item +poison \\[2J for you\n`));
    expect((await next(shown, "redrive")).out).toContain(`Moved 1 message from ${letters} back`);
    expect(await bodiesOf(c, queue)).toEqual(["good"]);
    expect((await next(await cairn("messages", letters), "purge")).out).toContain(`Deleted 1 message of ${letters}`);
    expect(await bodiesOf(c, letters)).toEqual([]);
  });

  it("a retrying message that is to be moved away", async () => {
    const [queue, other] = [await declare(), await declare()];
    await enqueueBodies(c, queue, ["failing"]);
    expectOk(await c.release([(await take(c, queue))[0]?.deliveryId ?? ""], { delaySeconds: 3_600 }));
    expect((await cairn("redrive", queue, "0", "--to", other)).out).toContain("needs run-now first");
    await cairn("run-now", queue, "0");
    await cairn("redrive", queue, "0", "--to", other);
    expect((await take(c, other)).map(({ body }) => body)).toEqual(["failing"]);
    await c.deleteQueue(other, { force: true });
  });

  it("messages that no consumer asks for, which it does not offer to delete", async () => {
    const queue = await declare();
    await enqueueBodies(c, queue, ["order"]);
    const shown = await next(await stuck(), `queue ${queue} `);
    expect(shown.out).toContain(
      `Nothing to fix in Cairn: start the program that consumes ${queue}, or read its logs.\n`,
    );
    const messages = await next(shown, "look at the messages");
    expect(messages.out).toContain("order");
    expect(messages.out).not.toContain("purge");
  });

  it("a full queue", async () => {
    const queue = await declare({ maxMessages: 2 });
    await enqueueBodies(c, queue, ["a", "b"]);
    const found = await stuck();
    expect(found.out).toContain("full with 2 of 2 messages: new messages are refused until a consumer takes some\n");
    expect(found.out).not.toContain("2 messages waiting");
    const shown = await next(found, `queue ${queue} `);
    expect((await next(shown, "accept more messages")).out).toBe(
      `${queue}: maxMessages is now 4\nIf no consumer takes the messages, this only gains time.\n`,
    );
    await enqueueBodies(c, queue, ["c"]);
  });

  it("a queue that a transaction in doubt fills", async () => {
    const queue = await declare({ maxMessages: 1 });
    const s = await newSession(c);
    const xid = newXid();
    await enqueueBodies(await begin(s, xid), queue, ["a"]);
    await endAndPrepare(s, xid);
    expect((await stuck()).out).toContain("full with 1 of 1 messages, also by transactions in doubt");
    expectOk(await c.rollback(xid));
  });
});

it.each(["--url URL", "--url=URL"])("suggested commands go to the same service, given as %s", async (option) => {
  const at = option.replace("URL", service.baseUrl);
  expect((await callCairn(["queues", ...at.split(" ")])).out).toContain(`cairn queues --old 10s ${at}  `);
});

it("suggested commands work with names and ids that look like options or shell code", async () => {
  expectOk(await c.declare("-dl"), 201);
  const messageId = "-'$HOME\u009b";
  expectOk(await c.enqueue("-dl", [{ body: "a", messageId }]), 201);
  await take(await c.attached("--all"), "-dl", 1, 600);
  const shown = await cairn("queue", "--url", ` ${service.baseUrl} `, "--", "-dl");
  expect((await next(shown, "see its transactions")).out).toMatch(/^--all +attached/);
  expect((await next(shown, "if it hangs")).out).toContain("Ended 1 lease of -dl");
  const whole = await next(await cairn("messages", `--id=${messageId}`, "--", "-dl"), "whole messages");
  expect(JSON.parse(whole.out).messages).toMatchObject([{ messageId }]);
});

it("white space around CAIRN_URL is ignored", async () => {
  expect(await callCairn(["sessions"], { CAIRN_URL: ` ${service.baseUrl}/ \r` })).toMatchObject({ code: 0, err: "" });
});

it("--json escapes what a terminal would execute, and keeps the value", async () => {
  const queue = await declare();
  const body = "\u001b[2J \u009b2J \u007f \u202e \u2028 \u{e0041} \\\u0085";
  await enqueueBodies(c, queue, [body]);
  const { out } = await cairn("messages", queue, "--json");
  expect(out).toMatch(/^[\n -~]+$/);
  expect(JSON.parse(out).messages).toMatchObject([{ body }]);
});

it("--version prints the package's version", async () => {
  expect(await runCairn(["--version"])).toEqual({ code: 0, out: `${manifest.version}\n`, err: "" });
});

it("a repeated sequence counts once", async () => {
  const queue = await declare();
  await enqueueBodies(c, queue, ["a"]);
  const [{ sequence }] = (await json("messages", queue)).messages;
  expect(await cairn("purge", queue, sequence, sequence)).toMatchObject({
    code: 0,
    out: `Deleted 1 message of ${queue}.\n`,
  });
});

describe("for programs", () => {
  it("each command prints JSON", async () => {
    const queue = await declare();
    expectOk(await c.enqueue(queue, [{ body: "x".repeat(200), messageId: "m-1" }]), 201);
    const { queues, inDoubt } = await json("queues", "--old", "0s");
    const listed = queues.find((one: { readonly queue: string }) => one.queue === queue);
    expect(listed).toMatchObject({ depth: "1", problems: [{ problem: "waiting" }] });
    expect(inDoubt).toEqual([]);
    expect(await json("queue", queue)).toMatchObject({ queue, stats: { available: "1" }, leases: [] });
    const found = { messages: [{ messageId: "m-1", body: "x".repeat(200) }] };
    expect(await json("messages", queue)).toMatchObject(found);
    expect(await json("messages", queue, "--id", "m-1")).toMatchObject(found);
    expect(await json("messages", queue, "--id", "m-2")).toEqual({ messages: [] });
    expect(await json("purge", queue, "--all")).toEqual({ purged: 1, more: false });
    expect(await json("in-doubt")).toEqual({ branches: [], unreadable: [], more: false });
  });
});

describe("sessions", () => {
  it("are listed with their work, shown one by one, and ended", async () => {
    const s = await newSession(c);
    const session = s.context.session ?? "";
    const xid = newXid();
    await begin(s, xid);
    const listed = await cairn("sessions", "--all");
    expect(listed.out).toMatch(new RegExp(`^${session} +attached, ends in \\d+ \\w+ without a keep-alive +1 +-$`, "m"));
    const shown = await cairn("session", session);
    expect(shown.out).toMatch(new RegExp(`^transaction +${xid}  active$`, "m"));
    expect((await next(shown, "in-doubt")).out).toContain("changes nothing");
    expectOk(await s.end(xid));
    expect((await next(shown, "--end")).code).toBe(0);
    expect(await json("in-doubt", xid)).toMatchObject({ state: "rollback-only" });
    expect(await json("session", session)).toMatchObject({ state: "detached" });
  });
});

describe("wrong arguments exit with 1, say what is wrong, and change nothing", () => {
  it.each<[readonly string[], string]>([
    [["queue"], "missing required argument 'QUEUE'"],
    [["queue", "no-such-queue"], "queue no-such-queue does not exist: declare it first"],
    [["queue", ".."], '".." is not the name of a queue'],
    [["session", "a/b"], '"a/b" is not the name of a session'],
    [["in-doubt", ".."], '".." is not an xid'],
    [["decide", "..", "commit", "--reason", "x"], '".." is not an xid'],
    [["queue", "a", "1"], "unexpected argument 1"],
    [["queue", "a", "--session", "s"], "--session needs --end-leases"],
    [["queue", "a", "1", "--end-leases", "--session", "s"], "can't be combined"],
    [["queue", "a", "--set", "maxMessages"], '--set needs SETTING=VALUE, not "maxMessages"'],
    [["queue", "a", "--set", "maxDeliveries=007"], "maxDeliveries must be an integer"],
    [["queues", "--old", "soon"], "It must be a time such as 30s"],
    [["queues", "--reason", "x"], "unknown option '--reason'"],
    [["decide", "1.aa.", "commit", "--reason", "--help"], "--reason needs a value"],
    [["queues", "--url", "http://127.0.0.1: 80"], "cairn: the URL of the service must have a valid host"],
    [["queue", "\u001b[2J"], '"\\u001b[2J" is not the name'],
    [["purge", "a"], "say which messages"],
    [["purge", "a", "1", "--all"], "can't be combined"],
    [["decide", "1.aa.", "commit"], "commit needs a --reason"],
    [["decide", "1.aa.", "maybe"], "decide commit, rollback or forget, not maybe"],
    [["decide", "1.aa.", "commit", "--reason", "x"], "1.aa."],
    [["messages", "a", "--limit", "0"], "must be an integer from 1 to 500"],
  ])("%j", async (args, words) => {
    expect(await cairn(...args)).toEqual({ code: 1, out: "", err: expect.stringContaining(words) });
  });

  it("an unknown command is followed by the list of commands", async () => {
    const { code, out, err } = await cairn();
    expect([code, err]).toEqual([1, ""]);
    expect(await cairn("--help")).toEqual({ code: 0, out, err: "" });
    expect(await cairn("stor")).toEqual({
      code: 1,
      out: "",
      err: `cairn: unknown command 'stor'\n(Did you mean store?)\n\n${out}`,
    });
    expect((await cairn("purge", "--help")).out).toMatch(/^Usage: cairn purge .*QUEUE.*SEQUENCE/);
  });

  it.concurrent("a service that does not run is reported within seconds", async () => {
    const url = `http://127.0.0.1:${await freePort()}`;
    const { code, err } = await runCairn(["queues", "--url", url]);
    expect([code, err]).toEqual([1, expect.stringContaining(`no answer from ${url}`)]);
    expect((await cairn("queues", "--url", "cairn.example")).err).toContain("must begin with http:// or https://");
  });

  it.concurrent("a service that accepts connections but does not answer is reported after 10 s", async () => {
    const silent = createServer().listen(0, "127.0.0.1");
    await once(silent, "listening");
    const { port } = silent.address() as AddressInfo;
    const { code, err } = await runCairn(["queues", "--url", `http://127.0.0.1:${port}`]);
    silent.close();
    expect([code, err]).toEqual([1, expect.stringContaining("has not answered for 10 s")]);
  });
});
