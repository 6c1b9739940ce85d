import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { type Processes, startProcesses, type Victim, victims } from "./processes.ts";
import { type Progress, startProgress } from "./progress.ts";
import { type Counts, findMistakes } from "./proof.ts";

const helpText = `Usage: npm run example -- [--orders N] [--kills N]

Starts PostgreSQL, Cairn and a small shop (examples/orders/shop.ts) on temporary data, and waits
until the shop has taken N orders (default: 1000). Then it counts: each order must have exactly one
payment and one receipt, or be cancelled by its timer, and no message or timer may be left.
Only then is the exit code 0.

  --kills N   kills N times at random moments, in turn: the shop, Cairn, PostgreSQL's connections

In a terminal, these keys kill with \`kill -9\`: s the shop, c Cairn, p PostgreSQL's connections.
q ends the example.
`;

const keys: Readonly<Record<string, Victim>> = { s: "the shop", c: "Cairn", p: "PostgreSQL's connections" };
const LOOK_EVERY_MS = 250;
/** Longer than any lease, pause or recovery round in the shop. */
const STUCK_AFTER_MS = 120_000;

async function main(): Promise<void> {
  const { orders, kills, help } = readArguments();
  if (help) {
    process.stdout.write(helpText);
    return;
  }
  process.stdout.write("starting PostgreSQL, Cairn and the shop…\n");
  const processes = await startProcesses(orders);
  const progress = startProgress(orders);
  if (process.stdin.isTTY) {
    progress.say("kill -9 with a key: s the shop, c Cairn, p PostgreSQL's connections; q ends the example");
    listenToKeys(processes, progress);
  } else if (kills === 0) {
    progress.say("without a terminal, this kills processes at random moments: npm run example -- --kills 5");
  }
  const counts = await watch(processes, progress, orders, kills);
  progress.stop();
  process.stdin.pause();
  const mistakes = findMistakes(counts, orders);
  const { paid, receipts, cancelled, messages } = counts;
  process.stdout.write(
    `${counts.orders} orders, ${paid} paid once, ${receipts} receipts, ${cancelled} cancelled, ${messages} messages left\n`,
  );
  for (const mistake of mistakes) process.stdout.write(`wrong: ${mistake}\n`);
  if (mistakes.length > 0) process.stdout.write(`the shop's last output:\n${processes.shopOutput()}\n`);
  else process.stdout.write("proved: every order has exactly one payment and one receipt, or was cancelled once\n");
  await processes.stop();
  process.exitCode = mistakes.length > 0 ? 1 : 0;
}

/** Returns the counts when the work is done, or when they have not changed for too long. */
async function watch(processes: Processes, progress: Progress, wanted: number, kills: number): Promise<Counts> {
  const moments = Array.from({ length: kills }, () => Math.random() * wanted).toSorted((a, b) => a - b);
  let counts: Counts = {
    orders: 0,
    paid: 0,
    cancelled: 0,
    receipts: 0,
    receipted: 0,
    messages: 0,
    timers: 0,
    inDoubt: 0,
  };
  let changedAtMs = performance.now();
  let killed = 0;
  while (performance.now() - changedAtMs < STUCK_AFTER_MS) {
    await sleep(LOOK_EVERY_MS);
    const now = await processes.count().catch(() => undefined);
    // PostgreSQL or Cairn is starting again.
    if (now === undefined) continue;
    if (JSON.stringify(now) !== JSON.stringify(counts)) changedAtMs = performance.now();
    counts = now;
    progress.show(counts);
    const moment = moments[killed];
    if (moment !== undefined && counts.receipts + counts.cancelled >= moment) {
      await kill(processes, progress, victims[killed % victims.length] ?? "the shop");
      killed += 1;
    } else if (moment === undefined && findMistakes(counts, wanted).length === 0) break;
  }
  return counts;
}

async function kill(processes: Processes, progress: Progress, victim: Victim): Promise<void> {
  progress.say(`kill -9: ${victim}`);
  await processes.kill(victim).catch((error: Error) => progress.say(`${victim} can't be killed now: ${error.message}`));
}

function listenToKeys(processes: Processes, progress: Progress): void {
  process.stdin.setRawMode(true);
  process.stdin.on("data", (typed) => {
    const key = typed.toString();
    // In raw mode the terminal sends Ctrl-C as a character.
    if (key === "q" || key === "\u0003") process.exit();
    const victim = keys[key];
    if (victim !== undefined) void kill(processes, progress, victim);
  });
}

function readArguments(): { readonly orders: number; readonly kills: number; readonly help: boolean } {
  const { values } = parseArgs({
    options: {
      orders: { type: "string", default: "1000" },
      kills: { type: "string", default: "0" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  const [orders, kills] = [Number(values.orders), Number(values.kills)];
  if (!Number.isInteger(orders) || orders < 1) throw new Error("--orders must be a whole number from 1");
  if (!Number.isInteger(kills) || kills < 0) throw new Error("--kills must be a whole number from 0");
  return { orders, kills, help: values.help };
}

try {
  await main();
} catch (error) {
  process.stderr.write(`example: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 1;
}
