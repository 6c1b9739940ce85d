// tags: nightly
/**
 * Each fault strikes the same mixed work with packs and without. No transaction may fail, or end otherwise, because it shared a pack.
 * The same holds if a second fault strikes the call that handles the first.
 */
import { it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import type { Transaction } from "../../../client/src/postgres.ts";
import { isPack, meetingOf, pathOfBranch } from "../support/crowd.ts";
import { useInlineService } from "../support/inline-service.ts";
import { useQuietPace } from "../support/pace.ts";
import { aMinuteLater, down, intercept, never, unhurried, useShops } from "../support/shop.ts";
import { expect, useSideBySide } from "../support/side-by-side.ts";
import { driver } from "../support/sql/database.ts";

useSideBySide();
useQuietPace();
const newShop = useShops(useInlineService());

const SENDERS = ["s1", "s2", "s3", "victim"];
const JOBS = ["j1", "j2", "j3", "j4"];
const ALL = [...JOBS, ...SENDERS];

type Pass = () => Promise<Response>;
type Answer = (pass: Pass) => Promise<Response>;
interface Call {
  readonly verb: string;
  /** Whether it is for several transactions. */
  readonly isShared: boolean;
  /** Whether the same call was made before. */
  readonly isRepeated: boolean;
  readonly body: string;
  readonly pass: Pass;
}
interface Fault {
  readonly call?: (call: Call) => Promise<Response> | false;
  /** Gets each call before `call` does, once the first fault has struck. With packs, it must strike too. */
  readonly second?: Fault["call"];
  /** Gets the COMMIT of the victim, and the statement that ends its connection. */
  readonly commit?: (run: () => Promise<unknown>, kill: () => Promise<unknown>) => Promise<unknown>;
  /** `commit` gets the first COMMIT of each transaction. */
  readonly strikesAll?: true;
  /** The victim is aborted, and its COMMIT goes on, once all others have ended. */
  readonly holdsVictim?: true;
  /** The client learns of all commits at once, so that they share a call. */
  readonly commitsTogether?: boolean;
  readonly retryForMs?: number;
}

/** Four senders and four handlers reach their prepares together. A job that uses up one delivery becomes a dead letter. */
async function outcomeOf(fault: Fault, packs: boolean) {
  const shop = await newShop();
  const queue = (name: string) => shop.cairn.queue<string>(`${shop.name}-${name}`);
  const [jobs, dead, hot] = [queue("jobs"), queue("dead"), queue("hot")];
  await Promise.all([dead.declare(), hot.declare()]);
  await jobs.declare({ maxDeliveries: 1, deadLetterQueue: dead.name });
  await jobs.sendAll(JOBS.map((body) => ({ body })));

  const seen = { packs: 0, faults: 0, seconds: 0, isOver: false };
  const made = new Set<string>();
  const end = intercept((request) => {
    const [, route, xid = "", action] = pathOfBranch(request.path, request.body).split("/");
    if (route !== "dtx") return false;
    if (xid === "" && request.body === "") return seen.isOver && aMinuteLater(request);
    if (isPack(xid)) seen.packs++;
    const verb = action ?? Object.keys(JSON.parse(request.body)).join();
    if (seen.isOver) return false;
    const isRepeated = made.has(request.path + request.body);
    made.add(request.path + request.body);
    const call = { ...request, verb, isRepeated, isShared: xid === "" || isPack(xid) };
    const second = seen.faults > 0 && fault.second?.(call);
    const answer = second || fault.call?.(call);
    if (answer) seen[second ? "seconds" : "faults"]++;
    return answer;
  });
  const pool = shop.newPool().on("connect", (client) => client.on("error", () => {}));
  const othersEnded = Promise.withResolvers<void>();
  const commitTogether = meetingOf(ALL.length);
  const struck = new Set(fault.strikesAll ? ALL : ["victim"]);
  /** By connection. */
  const items = new Map<unknown, string | undefined>();
  driver.around(pool, async (text, run, { id }) => {
    const item = items.get(id);
    if (text.startsWith("insert into orders")) items.set(id, text.split("'")[1]);
    if (!/\bcommit$/.test(text) || item === undefined) return run();
    items.delete(id);
    if (fault.commit === undefined) return fault.commitsTogether ? run().finally(commitTogether) : run();
    if (!struck.delete(item)) return run();
    seen.faults++;
    if (fault.holdsVictim) await othersEnded.promise;
    return fault.commit(run, () => shop.admin.query(`select pg_terminate_backend(${id}, 60000)`));
  });
  const db = await shop.open({ packs }, pool, new Cairn({ url: shop.url, retryForMs: fault.retryForMs ?? 30_000 }));

  const meet = meetingOf(ALL.length);
  const work = async (tx: Transaction<unknown>, item: string) => {
    await tx.query(`insert into orders (item) values ('${item}')`);
    if (item !== "j1") await tx.send(item === "victim" ? hot : shop.queue, item);
    if (item === "s2" || item === "j2")
      await tx.send(shop.queue, `${item} again`, { headers: { long: "x".repeat(900) } });
    await meet();
  };
  const runs: string[] = [];
  const consumer = db.consume(jobs, ({ body }, tx) => runs.push(body) && work(tx, body), {
    ...shop.quick,
    concurrency: JOBS.length,
    leaseSeconds: 600,
  });
  const aborting = new AbortController();
  const sending = SENDERS.map((item) =>
    db
      .transaction((tx) => work(tx, item), { ...unhurried, ...(item === "victim" && { signal: aborting.signal }) })
      .then(
        () => [],
        () => [item],
      ),
  );
  await Promise.all(sending.slice(0, -1));
  await expect.poll(() => jobs.stats(), { interval: 200 }).toMatchObject({ available: 0, leased: 0, held: 0 });
  othersEnded.resolve();
  if (fault.holdsVictim && fault.call) aborting.abort();
  const failed = (await Promise.all(sending)).flat();
  await consumer.stop();
  seen.isOver = true;
  await db.stop();
  await (await shop.open()).recover();
  end();

  const [id] = await shop.column("select id from cairn_databases");
  expect([seen.faults > 0, seen.packs > 0], "the fault has struck, and there was a pack").toEqual([true, packs]);
  if (packs && fault.second) expect(seen.seconds, "the second fault has struck").toBeGreaterThan(0);
  return {
    failed,
    runs: runs.sort(),
    rows: (await shop.items()).sort(),
    sent: [...(await shop.bodies()), ...(await shop.bodiesOn(hot.name))].sort(),
    dead: await shop.bodiesOn(dead.name),
    inDoubt: (await shop.call("GET", `/dtx?xidPrefix=1129467393.${id}`)).branches,
  };
}

const compare = async (newFault: () => Fault, failed: readonly string[] = [], runs = JOBS) => {
  const rows = ALL.filter((item) => !failed.includes(item));
  const sent = rows.flatMap((item) => (item === "j1" ? [] : item.endsWith("2") ? [item, `${item} again`] : item));
  const expected = { failed, runs, rows, sent, dead: [], inDoubt: [] };
  const [without, packed] = [await outcomeOf(newFault(), false), await outcomeOf(newFault(), true)];
  expect({ without, packed }).toEqual({ without: expected, packed: expected });
};

const problem = (status: number, code: string, retryable: boolean) => async () =>
  Response.json({ code, detail: "a fault", retryable }, { status });
const page = (status: number) => async () => new Response("<h1>A proxy</h1>", { status });

const passing: [string, Answer][] = [
  ["is lost", down],
  ["is throttled", problem(429, "too-many-requests", true)],
  ["gets Cairn's 503", problem(503, "unavailable", true)],
  ["gets a proxy's 502", page(502)],
  ["gets a proxy's 200", page(200)],
  ["loses its answer", (pass) => pass().then(down)],
  ["is done, and gets a proxy's 504", (pass) => pass().then(page(504))],
];
const others: [string, Answer][] = [
  ["is silent", never],
  ["is done, and its answer is silent", (pass) => pass().then(never)],
  ["gets Cairn's 500", problem(500, "internal-error", false)],
  ["is done, and gets Cairn's 500", (pass) => pass().then(problem(500, "internal-error", false))],
  ["gets a proxy's 403", page(403)],
  ["gets a proxy's 413", page(413)],
];
const eachVerb = (answers: [string, Answer][]) =>
  ["prepare", "commit"].flatMap((verb) => answers.map(([name, answer]) => [verb, name, answer] as const));

it.concurrent.each(eachVerb([...passing, ...others]))("each shared %s %s", (struck, _, answer) =>
  compare(() => ({
    commitsTogether: struck === "commit",
    call: ({ verb, isShared, pass }) => verb === struck && isShared && answer(pass),
  })),
);

const refusals: [string, Answer][] = [
  ["is refused as invalid", problem(400, "invalid-argument", false)],
  ["is refused for its token", problem(401, "unauthorized", false)],
  ["gets a proxy's 403", page(403)],
];
const losses = passing.filter(([name]) => name === "is lost" || name === "loses its answer");
const eachPair = (firsts: [string, Answer][], seconds: [string, Answer][]) =>
  firsts.flatMap(([name, first]) => seconds.map(([next, second]) => [name, next, first, second] as const));

it.concurrent.each(eachPair(losses, [...refusals, ...losses]))(
  "a shared prepare %s, and its repetition %s",
  (_, __, first, second) =>
    compare(() => ({
      call: ({ verb, isShared, pass }) => verb === "prepare" && isShared && first(pass),
      second: ({ verb, isShared, isRepeated, pass }) => verb === "prepare" && isShared && isRepeated && second(pass),
    })),
);

it.concurrent.each(eachPair(losses, [...refusals.slice(2), ...losses]))(
  "each shared prepare %s, and the look-up of each part %s",
  (_, __, first, second) =>
    compare(() => ({
      call: ({ verb, isShared, pass }) => verb === "prepare" && isShared && first(pass),
      second: ({ verb, body, isRepeated, pass }) => verb === "prepare" && body === "" && !isRepeated && second(pass),
    })),
);

it.concurrent.each(eachPair(losses, losses))(
  "each shared commit %s, and each commit that replaces it %s",
  (_, __, first, second) =>
    compare(() => ({
      commitsTogether: true,
      call: ({ verb, isShared, pass }) => verb === "commit" && isShared && first(pass),
      second: ({ verb, isShared, isRepeated, pass }) => verb === "commit" && !isShared && !isRepeated && second(pass),
    })),
);

it.concurrent.each(eachVerb(passing))("during an outage, each %s %s", (struck, _, answer) =>
  compare(() => {
    let calls = 0;
    return { call: ({ verb, pass }) => verb === struck && calls++ < 12 && answer(pass) };
  }),
);

it.concurrent.each([...passing.slice(0, 5), ...others.slice(0, 1), ...others.slice(2, 3)])(
  "each call with a message for one queue %s",
  (_, answer) =>
    compare(() => ({ holdsVictim: true, call: ({ body, pass }) => body.includes("-hot") && answer(pass) }), ["victim"]),
);

it.concurrent.each([
  ["before", (late: () => Promise<unknown>, pass: Pass) => late().then(pass)],
  ["after", (late: () => Promise<unknown>, pass: Pass) => pass().finally(late)],
])("a shared prepare fails, and arrives just %s the prepares that replace it", (_, order) =>
  compare(() => {
    let arrive: Pass | undefined;
    let arrived: Promise<unknown> | undefined;
    const late = () => {
      arrived ??= arrive?.();
      return Promise.resolve(arrived);
    };
    return {
      call({ verb, isShared, body, pass }) {
        if (verb !== "prepare" || body === "") return false;
        if (!isShared) return arrive !== undefined && order(late, pass);
        arrive ??= pass;
        return down();
      },
    };
  }),
);

it.concurrent("a shared prepare is silent, and the caller allows little time", () =>
  compare(() => ({ retryForMs: 1_500, call: ({ verb, isShared }) => verb === "prepare" && isShared && never() })));

it.concurrent.each<[string, Fault, string[]]>([
  ["hangs", { holdsVictim: true, commit: (run) => run() }, []],
  ["loses its answer", { commit: (run) => run().then(() => Promise.reject(new Error("Connection terminated"))) }, []],
  ["loses its connection", { commit: (run, kill) => kill().then(run) }, ["victim"]],
])("one COMMIT %s", (_, fault, failed) => compare(() => fault, failed));

const refusal = (code: string) => () =>
  Promise.reject(Object.assign(new Error("a fault"), { code, severity: "ERROR" }));

it.concurrent.each<[string, NonNullable<Fault["commit"]>]>([
  ["loses its connection", (run, kill) => kill().then(run)],
  ["meets a shutdown", (_, kill) => kill().then(refusal("57P01"))],
  ["meets a full disk", (_, kill) => kill().then(refusal("53100"))],
])("each COMMIT %s, and the handlers run again", (_, commit) =>
  compare(() => ({ strikesAll: true, commit }), SENDERS, [...JOBS, ...JOBS].sort()),
);

it.concurrent.each(losses)("each COMMIT loses its connection, and the rollback of its branch %s", (_, answer) =>
  compare(
    () => ({
      strikesAll: true,
      commit: (run, kill) => kill().then(run),
      second: ({ verb, isRepeated, pass }) => verb === "rollback" && !isRepeated && answer(pass),
    }),
    SENDERS,
    [...JOBS, ...JOBS].sort(),
  ),
);

it.concurrent("each COMMIT is cancelled after it has committed", () =>
  compare(() => ({ strikesAll: true, commit: (run) => run().then(refusal("57014")) })));
