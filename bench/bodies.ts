/** What the check of bodies adds to `sendAll`. Today's client and that of the last release, 0.7 without the check, share one service. */
import { Cairn, type Queue } from "../client/src/index.ts";
import { median } from "./peers/contest.ts";
import { startOnFile, withStops } from "./peers/stage.ts";
import { loadLastRelease } from "./support/last-release.ts";
import { lineOf } from "./support/table.ts";

const MOST_RATIO = 1.05;
const WARM_UP_ROUNDS = 5;
const WIDTHS = [22, 18, 16, 6];

const BODIES: Readonly<Record<string, (id: number) => unknown>> = {
  "three fields": (id) => ({ id, item: "coffee", to: `user${id}@example.com` }),
  "the same with a date": (id) => ({ id, item: "coffee", due: new Date() }),
  "an order of ten lines": (id) => ({
    id,
    customer: { name: "Ada", mail: `user${id}@example.com` },
    lines: Array.from({ length: 10 }, (_, line) => ({ item: `item ${line}`, count: 2, cents: 350 })),
  }),
};

/** Prints a table in Markdown, and returns whether each body takes at most a twentieth longer. */
export const measureBodies = (print: (line: string) => void, { jobs = 500, rounds = 101 } = {}): Promise<boolean> =>
  withStops(async (defer) => {
    const { released } = await loadLastRelease(defer);
    const { baseUrl: url, stop } = await startOnFile();
    defer(stop);
    const before = new released.Cairn({ url }).queue("orders");
    const today = new Cairn({ url }).queue("orders");
    await today.create();
    print(lineOf(WIDTHS, ["body", "release, µs a job", "today, µs a job", "ratio"]));
    print(lineOf(WIDTHS));
    let isMet = true;
    for (const [name, bodyOf] of Object.entries(BODIES)) {
      const messages = Array.from({ length: jobs }, (_, id) => ({ body: bodyOf(id) }));
      const time = async (queue: Queue): Promise<number> => {
        const startMs = performance.now();
        await queue.sendAll(messages);
        return ((performance.now() - startMs) * 1_000) / jobs;
      };
      const pairs: { readonly beforeUs: number; readonly todayUs: number }[] = [];
      for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
        const pair =
          round % 2 === 0
            ? { beforeUs: await time(before), todayUs: await time(today) }
            : { todayUs: await time(today), beforeUs: await time(before) };
        if (round >= 0) pairs.push(pair);
      }
      const times = [pairs.map(({ beforeUs }) => beforeUs), pairs.map(({ todayUs }) => todayUs)];
      const ratio = median(pairs.map(({ beforeUs, todayUs }) => todayUs / beforeUs));
      print(lineOf(WIDTHS, [name, ...times.map((all) => median(all).toFixed(1)), ratio.toFixed(3)]));
      isMet &&= ratio <= MOST_RATIO;
    }
    return isMet;
  });
