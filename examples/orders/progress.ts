import { MultiBar } from "cli-progress";
import type { Counts } from "./proof.ts";

export interface Progress {
  show(counts: Counts): void;
  /** Prints a line above the bars. */
  say(line: string): void;
  stop(): void;
}

const LINE_EVERY_MS = 2_000;

export const startProgress = (wanted: number): Progress => (process.stdout.isTTY ? bars(wanted) : lines(wanted));

function bars(wanted: number): Progress {
  const all = new MultiBar({ format: "{name} [{bar}] {value}/{total}", stream: process.stdout, hideCursor: true });
  const [orders, paid, receipts, cancelled] = ["orders", "paid", "receipts", "cancelled"].map((name) =>
    all.create(wanted, 0, { name: name.padEnd(9) }),
  );
  return {
    show(counts) {
      // Customers who order at the same moment can exceed the number.
      for (const bar of [orders, paid, receipts, cancelled]) bar?.setTotal(Math.max(wanted, counts.orders));
      orders?.update(counts.orders);
      paid?.update(counts.paid);
      receipts?.update(counts.receipts);
      cancelled?.update(counts.cancelled);
    },
    say: (line) => all.log(`${line}\n`),
    stop: () => all.stop(),
  };
}

function lines(wanted: number): Progress {
  const say = (line: string) => process.stdout.write(`${line}\n`);
  let nextMs = 0;
  return {
    show({ orders, paid, receipts, cancelled }) {
      if (performance.now() < nextMs) return;
      nextMs = performance.now() + LINE_EVERY_MS;
      say(`${orders}/${Math.max(wanted, orders)} orders, ${paid} paid, ${receipts} receipts, ${cancelled} cancelled`);
    },
    say,
    stop: () => {},
  };
}
