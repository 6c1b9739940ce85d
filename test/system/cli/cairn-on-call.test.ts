// tags: nightly
/** What failed, retrying it, and what ran: each in one command. */
import { expect, it, vi } from "vitest";
import { showFailures } from "../../../cli/history/failures.ts";
import { connect } from "../../../cli/service/service.ts";
import type { Summary } from "../../../client/src/api.ts";
import { Cairn } from "../../../client/src/index.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { unique } from "../../support/names.ts";
import { take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { callCairn } from "./cairn.ts";

const { baseUrl, client: c } = await useHttpApi();
const client = new Cairn({ url: baseUrl });
const cairn = (...args: string[]): ReturnType<typeof callCairn> => callCairn(args, { CAIRN_URL: baseUrl });
const out = async (...args: string[]): Promise<string> => (await cairn(...args)).out;

async function running(queue: string, count: number, fields: object = {}): Promise<readonly string[]> {
  await c.enqueue(queue, Array(count).fill({ body: "job", ...fields }));
  return idsOf(await take(c, queue, count, 600));
}

/** The dead letters of `mails` are behind more than a page of others. */
async function lastNight(): Promise<Record<"mails" | "bills" | "healthy" | "failed", string>> {
  const [mails, bills, healthy, failed] = [unique(), unique(), unique(), unique()];
  await c.declare(failed);
  for (const queue of [mails, bills, healthy]) await c.declare(queue, { deadLetterQueue: failed });
  await c.reject(await running(bills, 300), "card 4242 was declined");
  await c.reject(await running(mails, 4), "no template\u001b[2J");
  for (const [i, tenant] of ["acme", "other"].entries()) {
    await c.reject(await running(mails, 59, { tenant }), `mailbox ${i} is full\n    at send`);
  }
  return { mails, bills, healthy, failed };
}

it("each queue is diagnosed by its own dead letters in a shared dead-letter queue", async () => {
  const { mails, bills, healthy, failed } = await lastNight();
  const list = await out("queues", "--all");
  expect(list).toMatch(new RegExp(`^${mails} .* 122 failed jobs$`, "m"));
  expect(list).toMatch(new RegExp(`^${healthy} +0 +- +-$`, "m"));
  expect(list).toMatch(new RegExp(`^${bills} .* 300 failed jobs$`, "m"));
  expect(list).toMatch(new RegExp(`^${failed} +422 .* -$`, "m"));
  expect(await out("queue", mails)).toMatch(new RegExp(`122 failed jobs.*failures ${mails}`, "s"));
  expect(await out("queue", healthy)).toContain("has no problem");
});

it("the overview counts only the first of many large dead letters, and says so", async () => {
  const [mails, failed] = [unique(), unique()];
  await c.declare(failed);
  await c.declare(mails, { deadLetterQueue: failed });
  for (let i = 0; i < 3; i++) await c.reject(await running(mails, 25, { body: "x".repeat(100_000) }), "HTTP 503");
  expect(await out("queues", "--all")).toContain(`at least 50 failed jobs`);
  expect(await out("failures", mails)).toContain("Found 75 failed messages.");
});

it("groups failures by their error, and suggests a retry that is safe to repeat", async () => {
  const { mails, healthy, failed } = await lastNight();
  expect(await out("failures", healthy)).toBe("Found no failed message.\n");
  expect(await out("failures", mails, "--until=1h")).toBe("Found no failed message.\n");
  expect(await out("failures", failed)).toContain("Found 422 failed messages.");
  const report = await out("failures", mails, "--since=12h");
  expect(report).toMatch(/^Found 122 failed messages.\n\n.*\n +118 .* mailbox … is full\n +4 .* no template \[…\n/);

  const [, command = ""] = /(redrive .*?) +retry 118 messages/.exec(report) ?? [];
  const words = [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
  expect(await out(...words)).toContain("Moved 118 messages");
  await c.reject(idsOf(await take(c, mails, 118)), "mailbox 9 is full");
  expect(await out(...words)).toContain("Moved 0 messages");
});

it("prints a title that works as a filter, a dead letter's cause and stack, and the trace of its run", async () => {
  const [queue, failed, traceId] = [unique(), unique(), "4bf92f3577b34da6a3ce929d0e0e4736"];
  await c.declare(failed);
  await c.declare(queue, { deadLetterQueue: failed });
  await c.reject(await running(queue, 1), "import failed");
  const headers = { traceparent: `00-${traceId}-00f067aa0ba902b7-01` };
  await c.reject(
    await running(queue, 2, { headers }),
    "import failed\ncaused by disk is full\n    at save (app.js:3:1)",
  );
  const [plain, wrapped] = (await out("failures", queue)).match(/(?<= ago +)import failed.*/g)?.toSorted() ?? [];
  expect(await out("messages", failed, `--error=${plain}`)).toMatch(/^1 message matches/);
  expect(await out("messages", failed, `--error=${wrapped}`)).toMatch(
    /^2 messages match.*rejected: import failed ← disk is full.*\| +at save \(app.js/s,
  );
  expect(await out("runs", queue)).toContain(`${traceId}  import failed ← disk is full\n`);
});

it("lists the largest groups first on request", async () => {
  const { failed } = await lastNight();
  const countsOf = async (...args: string[]): Promise<number[]> =>
    JSON.parse(await out("failures", failed, "--json", ...args)).groups.map(({ count }: { count: number }) => count);
  expect([await countsOf(), await countsOf("--sort=largest")]).toEqual([
    [118, 4, 300],
    [300, 118, 4],
  ]);
  expect(await out("failures", failed)).toContain(`failures ${failed} --sort largest`);
});

it("retries all that it has counted with one command, and no other queue or later failure", async () => {
  const { mails, failed } = await lastNight();
  await c.release(await running(mails, 2), { delaySeconds: 600, reason: "HTTP 503" });
  const [, command = ""] =
    /(retry \S+ --since .*?) +retry all that match: 124 messages/.exec(await out("failures", mails, "--since=12h")) ??
    [];
  await c.reject(await running(mails, 1), "no template");
  await c.release(await running(mails, 1), { delaySeconds: 600, reason: "HTTP 503" });
  expect(await cairn("retry", mails)).toMatchObject({ code: 1, err: expect.stringContaining("or --all") });

  expect(await out(...command.split(" "))).toBe(
    "Retried 124 messages: moved 122 dead letters back, and ended 2 delays.\n",
  );
  expect([await c.stats(mails), await c.stats(failed)]).toMatchObject([
    { available: "124", retrying: "1" },
    { available: "301" },
  ]);
  await c.reject(idsOf(await take(c, mails, 124)), "no template");
  expect(await out(...command.split(" "))).toContain("Retried 0 messages");
  expect(JSON.parse(await out("retry", mails, "--all", "--json"))).toEqual({ redriven: 125, ended: 1, left: 0 });
});

it("shows the largest group among many newer ones, and says that its count is a lower bound", async () => {
  const { mails } = await lastNight();
  const service = await connect({ url: baseUrl });
  const { connection } = service.cairn;
  const call = connection.call.bind(connection);
  vi.spyOn(connection, "call").mockImplementation(async (method, path, options) => {
    if (!path.includes("/messages/summary")) return call(method, path, options);
    const summary = await call<Summary>(method, path, options);
    const [largest] = summary.groups;
    const newer = Array.from({ length: 30 }, (_, i) => ({ ...largest, error: `e${i}`, count: 1, lastAt: summary.at }));
    return { ...summary, groups: [{ ...largest, exact: false }, ...newer] };
  });
  const { text } = await showFailures(service, mails, {}, {});
  expect(text).toMatch(/ e18\n *at least 118 .* mailbox … is full\n\n11 more groups/);
});

it("a search names all that match, and not only those of its first page", async () => {
  const { failed } = await lastNight();
  expect(await out("messages", failed, "--text=MAILBOX")).toMatch(
    /^118 messages match.*more: .*--text MAILBOX --after/s,
  );
  expect(await out("purge", failed, "--tenant=acme")).toContain("Deleted 59 messages");
  expect(await out("messages", failed, "--tenant=acme")).toContain("has no available message that matches");
  expect(JSON.parse(await out("messages", failed, "--text=mailbox", "--json"))).toMatchObject({ count: 59 });
});

it("finds retrying and dead messages in all queues, and retries those with one error", async () => {
  const [queue, tenant] = [unique(), unique()];
  await c.declare(`${queue}.dead-letters`);
  await c.declare(queue, { deadLetterQueue: `${queue}.dead-letters` });
  await c.release(await running(queue, 2, { tenant }), { delaySeconds: 600, reason: "HTTP 503" });
  await c.release(await running(queue, 1), { delaySeconds: 600, reason: "HTTP 429" });
  await c.reject(await running(queue, 3, { tenant }), "no such user");
  expect(await out("failures", "--tenant", tenant)).toMatch(
    /^Found 5 .*\n\n.*\n +3 .* in \S+ .* no such user\n +2 .* retrying .* HTTP 503\n/,
  );
  expect(await out("run-now", queue, "--error=HTTP 503")).toContain("Ended 2 delays");
  expect(await out("purge", queue, "--state=retrying", "--text=http")).toContain("Deleted 1 message ");
});

it("shows what ran with its totals, and filters and counts the runs", async () => {
  const queue = unique();
  await c.declare(queue);
  for (const count of [300, 300]) await c.accept(await running(queue, count));
  await c.release(await running(queue, 1, { key: "k\u001b[2J" }), { reason: "row 7 is\u0007locked\n at x" });
  const report = await out("runs", queue, "--since=1h");
  expect(report).toMatch(/^runs +600 done, 1 failed\nwaited +median .*\ntook +median \d.*99th percentile \d/m);
  expect(report).toMatch(/Z +failed .* k \[2J +1 .* row 7 is locked\n/);
  expect(report).toContain("There may be more");
  expect(JSON.parse(await out("runs", queue, "--limit=550", "--json"))).toMatchObject({
    runs: { length: 550 },
    more: true,
  });
  expect(await out("runs", queue, "--outcome=failed,dead")).toMatch(/^ended .*\n.* failed .*\n\nQueue/);
  expect(await out("runs", queue, "--summary")).toMatch(/^601 runs match.*row … is locked.*600 runs have no reason/s);
});

it.each([
  [86_400, /^last run +done \d+ s ago, after \d/m, "successes for 24 h"],
  [0, /^last kept run +failed \d+ s ago, after .*: disk full$/m, "keeps no successes"],
])("shows the last run of a cron timer, if successes are kept for %i s", async (doneSeconds, lastRun, kept) => {
  const queue = unique();
  await client.queue(queue).declare({ history: { doneSeconds, failedSeconds: 86_400 } });
  const setCron = ["timer", "set", queue, "report", "1", "--cron=0 0 29 2 *"];
  await cairn(...setCron);
  expect(await out("timer", "show", queue, "report")).toMatch(/^last run +none in the history/m);
  await cairn("timer", "set", queue, "report", "1", "--in=0s");
  await c.release(idsOf((await c.acquire(queue, { waitSeconds: 20 })).body.deliveries), { reason: "disk full" });
  await cairn(...setCron);
  await c.accept(idsOf(await take(c, queue, 1)));
  await c.reject(await running(queue, 1), "not of the timer");
  expect(await out("timer", "show", queue, "report")).toMatch(lastRun);
  expect(await out("runs", queue)).toContain(kept);
});

it.each([
  [["--tenant="], "1 to 255 characters"],
  [["--tenant=a", "--tenant=b"], "only once"],
  [["--since=yesterday"], "as in 12h"],
  [["--since=1h", "--until=2h"], "must be earlier"],
  [["0", "--text=job"], "can't be combined"],
  [["--message-key=k", "--tenant=a"], "cannot be used with"],
])("purge %j is refused, and deletes nothing", async (args, text) => {
  const queue = unique();
  await c.declare(queue);
  await c.enqueue(queue, [{ body: "job", key: "k" }]);
  expect(await cairn("purge", queue, ...args)).toMatchObject({ code: 1, err: expect.stringContaining(text) });
  expect((await c.stats(queue)).available).toBe("1");
});

it("runs a cron now, although its failed job pauses", async () => {
  const queue = unique();
  await c.declare(queue);
  await client.queue(queue).schedule("poll", 1, { cron: "@yearly", key: "poll" });
  await cairn("timer", "run-now", queue, "poll");
  await c.release(idsOf(await take(c, queue, 1)), { delaySeconds: 3_600 });
  await cairn("timer", "run-now", queue, "poll");
  expect(await take(c, queue, 1)).toMatchObject([{ deliveryCount: 2 }]);
});

it("names the functions of Python whose jobs have failed", async () => {
  const [queue, failed] = [unique(), unique()];
  await c.declare(failed);
  await c.declare(queue, { deadLetterQueue: failed });
  const failing = (name: string) => running(queue, 2, { body: `{"task": "${name}", "args": [], "kwargs": {}}` });
  await c.reject([...(await failing("shop.pick")), ...(await failing("s\\u00e4ubern"))], "no stock");
  await c.release(await failing("shop.mail"), { delaySeconds: 600, reason: "no route" });
  for (const name of "abcde") await c.reject(await failing(name), "no database");
  const text = await out("failures", queue);
  expect(text).toMatch(/^messages +queue +function +now/m);
  expect(text).toMatch(/ shop\.pick, säubern +in .* no stock$/m);
  expect(text).toMatch(/ shop\.mail +retrying .* no route$/m);
  expect(text).toMatch(/ a, b, c, … +in .* no database$/m);
});
