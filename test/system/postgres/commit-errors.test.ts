// tags: nightly
/** An error of a commit proves no rollback. So the caller is told to repeat its call, and the service undoes nothing. */
import { DatabaseSync } from "node:sqlite";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { startCairn } from "../../../local/index.ts";
import { type Client, client as clientAt } from "../../support/http/client.ts";
import { unique } from "../../support/names.ts";
import { bodiesOf, newQueue, newSession } from "../../support/steps/moves.ts";
import { sampleOf } from "../../support/suite/size.ts";
import { makeRepeatableCalls, type Repeat } from "./repeatable-calls.ts";
import { startWire, useDatabase } from "./rig.ts";

const database = await useDatabase();

/** The store treats them all alike, so CI tries every third. */
const SQL_STATES: readonly (readonly [string, string | undefined])[] = [
  ["a cancellation", "57014"],
  ["a shutdown", "57P01"],
  ["a violated constraint", "23505"],
  ["a serialization failure", "40001"],
  ["an unknown outcome", "40003"],
  ["a pooler's error", "08P01"],
  ["a full disk", "53100"],
  ["a read-only transaction", "25006"],
  ["a closed connection", undefined],
  ["a code that no server has", "ZZ999"],
];

/** Chooses the commit that fails. */
class Countdown {
  hits = 0;
  #left = -1;

  readonly isDue = (): boolean => this.#left-- === 0 && ++this.hits > 0;

  /** Lets the first commit of a call fail, then the second commit of its repetition, and so on until the call succeeds. */
  readonly repeat: Repeat = async (name, call) => {
    for (let passed = 0; passed < 10; passed++) {
      this.#left = passed;
      const answer = await call();
      this.#left = -1;
      if (answer.problem === undefined) return answer;
      expect(answer.problem, name).toMatchObject({ code: "unavailable", retryable: true });
      expect(answer.problem.detail, name).not.toMatch(/nothing|not (been )?(stored|written|completed)|rolled back/);
    }
    throw new Error(`${name} has never succeeded`);
  };
}

async function failEachCommit(client: Client, countdown: Countdown): Promise<void> {
  await makeRepeatableCalls(client, countdown.repeat);
  expect(countdown.hits).toBeGreaterThan(20);
}

/** Sends through the command queue, and lets one of its commits fail. `isIdle` helps the workers on, and says whether they are done. */
async function sendLater(client: Client, countdown: Countdown, isIdle: () => Promise<boolean>): Promise<void> {
  const [queue, session] = [await newQueue(client), await newSession(client)];
  const hitsBefore = countdown.hits;
  const arrived = () => isIdle().then(() => bodiesOf(client, queue));
  for (const [sender, message] of [
    [session.later, { body: "command" }],
    [client, { body: "transient", deliveryMode: "transient" }],
  ] as const) {
    const key = { "idempotency-key": unique() };
    await countdown.repeat(message.body, async () => {
      const answer = await sender.enqueue(queue, [message], key);
      if (answer.problem !== undefined) return answer;
      await expect.poll(arrived).toContain(message.body);
      await expect.poll(isIdle).toBe(true);
      return answer;
    });
  }
  expect(countdown.hits - hitsBefore).toBeGreaterThanOrEqual(2);
  expect(await bodiesOf(client, queue)).toEqual(["command", "transient"]);
}

describe.each([
  ["after a real commit", true],
  ["after a rollback", false],
])("%s", (_, isCommitted) => {
  test.each(sampleOf(SQL_STATES, 3))("PostgreSQL answers with %s", async (_, code) => {
    const [wire, table, countdown] = [await startWire(database.server), unique("errors"), new Countdown()];
    const { client, advanceTime } = await database.start(table, { database: wire.url });
    wire.answerWithError((sql) => sql.includes("write_records") && countdown.isDue(), code, isCommitted);
    await failEachCommit(client, countdown);

    const commands = `"${table}_service".commands`;
    let mended = countdown.hits;
    const isIdle = async (): Promise<boolean> => {
      // Only once for each fault. A worker that loses its lease can't delete its message, so a slow one would never get to the next.
      for (; mended < countdown.hits; mended++) await database.sql(`UPDATE ${commands} SET visible_at = now()`);
      // The scheduled job finds a command whose notification was lost.
      await advanceTime(0);
      return (await database.sql(`SELECT FROM ${commands}`)).length === 0;
    };
    for (const statement of [/INSERT INTO \S+commands/, /DELETE FROM \S+commands/]) {
      wire.answerWithError((sql) => statement.test(sql) && countdown.isDue(), code, isCommitted);
      await sendLater(client, countdown, isIdle);
    }
  });

  test.each([
    ["a full disk", 13],
    ["a failed flush", 1_034],
    ["a code that SQLite doesn't have", 9_999],
  ])("SQLite answers with %s", async (_, errcode) => {
    const countdown = new Countdown();
    const { url, stop } = await startCairn();
    onTestFinished(stop);
    const { exec } = DatabaseSync.prototype;
    const spy = vi.spyOn(DatabaseSync.prototype, "exec").mockImplementation(function (this: DatabaseSync, sql) {
      if (sql !== "COMMIT" || !countdown.isDue()) return exec.call(this, sql);
      if (isCommitted) exec.call(this, sql);
      throw Object.assign(new Error("the test's error"), { errcode });
    });
    onTestFinished(() => spy.mockRestore());
    await failEachCommit(clientAt(url), countdown);
  });
});
