import { loads, ratesOf } from "./rates.ts";
import { traffics, unitsOf } from "./units.ts";

const LEAST_RATIO = 0.8;

/** Returns whether pushing keeps up with pulling. */
export const measurePush = async (print: (line: string) => void): Promise<boolean> => {
  const row = (...cells: readonly unknown[]): void => print(`| ${cells.join(" | ")} |`);
  let isMet = true;
  row("concurrency", "batch size", "backlog", "pulled/s", "pushed/s", "ratio");
  for (const load of loads) {
    const { pulled, pushed } = await ratesOf(load);
    const backlog = `sent ${load.perSend} a call${load.groups ? `, ${load.groups} groups` : ""}`;
    row(load.concurrency, load.batchSize, backlog, pulled.toFixed(0), pushed.toFixed(0), (pushed / pulled).toFixed(2));
    isMet &&= pushed / pulled >= LEAST_RATIO;
  }
  print("");
  row("a message that is sent and pushed", "WRU", "RRU");
  for (const [name, traffic] of Object.entries(traffics)) {
    const { wru, rru } = await unitsOf(traffic);
    row(name, wru.toFixed(1), rru.toFixed(1));
  }
  if (!isMet) print(`MISSED: a ratio is below ${LEAST_RATIO}`);
  return isMet;
};
