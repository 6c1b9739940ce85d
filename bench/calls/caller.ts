/** Sends one message after the other. For each way and round, it prints the CPU time of a call with each client, in µs. */
import type { ConnectionOptions } from "../../client/src/http/connection.ts";
import type * as Client from "../../client/src/index.ts";
import { resolveOtherHost } from "../../test/support/http/other-host.ts";
import type { Pair } from "../support/rounds.ts";

export interface Plan {
  /** The main file of each client. */
  readonly clients: Pair<string>;
  readonly ways: readonly ConnectionOptions[];
  readonly calls: number;
  readonly rounds: number;
}

/** Until then, much of the CPU time goes to compiling. */
const WARM_UP_ROUNDS = 5;

const { clients, ways, calls, rounds }: Plan = JSON.parse(String(process.argv[2]));
const released: typeof Client = await import(clients.base);
const current: typeof Client = await import(clients.today);

const microsecondsOf = async (queue: Client.Queue): Promise<number> => {
  const before = process.cpuUsage();
  for (let n = 0; n < calls; n++) await queue.send({ n, note: "x".repeat(280) });
  const { user, system } = process.cpuUsage(before);
  return (user + system) / calls;
};

resolveOtherHost();
const entrants = ways.map((options) => ({
  base: new released.Cairn(options).queue("calls"),
  today: new current.Cairn(options).queue("calls"),
  pairs: [] as Pair[],
}));
await entrants[0]?.today.create();
for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
  for (const { base, today, pairs } of entrants) {
    // The clients take turns at being first.
    const pair =
      round % 2 === 0
        ? { base: await microsecondsOf(base), today: await microsecondsOf(today) }
        : { today: await microsecondsOf(today), base: await microsecondsOf(base) };
    if (round >= 0) pairs.push(pair);
  }
}
process.stdout.write(JSON.stringify(entrants.map(({ pairs }) => pairs)));
