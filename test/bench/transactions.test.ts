import { expect, it } from "vitest";
import { measureTransactions } from "../../bench/transactions.ts";

it("compares three ways to write a row and send a message", async () => {
  const lines: string[] = [];
  await measureTransactions((line) => lines.push(line), 0.5);
  const tripsOf = (name: string) =>
    lines.filter((line) => line.startsWith(`${name} `)).map((line) => /\d+ \+ \d+$/.exec(line)?.[0]);

  expect(tripsOf("cairn-client/postgres")).toEqual(["7 + 2", "7 + 2"]);
  expect(tripsOf("outbox table and relay")).toEqual(["4 + 0", "4 + 0"]);
  expect(tripsOf("pg-boss")).toEqual(["4 + 0", "4 + 0"]);
});
