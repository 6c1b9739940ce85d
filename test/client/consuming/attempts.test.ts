// tags: nightly-on-mariadb
/** The consumer's option `maxDeliveries`, in each kind of consumer. */
import { expect, it } from "vitest";
import type { Message } from "../../../client/src/index.ts";
import { databaseKinds, handlerKinds, some, useBenches } from "../support/benches.ts";
import { postgresOnly } from "../support/sql/server.ts";
import { refuseCommits } from "../support/sql/statements.ts";

const { newBench, forEach } = useBenches();

/** A body such as `bad:2` names its attempts. */
const byBody = ({ body }: Message<string>) => (body.includes(":") ? Number(body.split(":")[1]) : undefined);

it("gives each job its attempts, and keeps the last error in the dead letter", () =>
  forEach(some(handlerKinds, 0), { maxDeliveries: 4 }, async (bench) => {
    const lastOnes = new Set<string>();
    await bench.send(["bad:1", "good:1", "bad:2", "late:3", "bad", "bad:9"]);
    bench.start(
      ({ body, deliveryCount, lastDelivery }, { write }) => {
        if (lastDelivery) lastOnes.add(`${body} in ${deliveryCount}`);
        if (body.startsWith("bad") || (body === "late:3" && deliveryCount < 3)) throw new Error(`no ${deliveryCount}`);
        return write();
      },
      { maxDeliveries: byBody, retryDelaySeconds: 0 },
    );

    await bench.expectEnd(["good:1", "late:3"], ["bad", "bad:1", "bad:2", "bad:9"]);
    expect([...lastOnes].sort()).toEqual(
      ["bad in 4", "bad:1 in 1", "bad:2 in 2", "bad:9 in 9", "good:1 in 1", "late:3 in 3"].sort(),
    );
    const dead = (await bench.messagesOn("dead")).map(
      ({ body, deadLetter }) => `${JSON.parse(body)} ${deadLetter?.reason} ${deadLetter?.note?.split("\n")[0]}`,
    );
    expect(dead.sort()).toEqual([
      "bad max-deliveries Error: no 4",
      "bad:1 rejected Error: no 1",
      "bad:2 rejected Error: no 2",
      "bad:9 rejected Error: no 9",
    ]);
  }));

it("runs a job again whose process has ended in its last delivery", () =>
  forEach(
    some(handlerKinds, 1).filter((kind) => !/handler/i.test(kind)),
    { maxDeliveries: 5 },
    async (bench) => {
      const ran: string[] = [];
      await bench.send(["crashed:1", "crashed:2"]);
      await bench.cairn.connection.call("POST", "/queues/work/deliveries", {
        body: { maxMessages: 2, leaseSeconds: 5 },
      });
      await bench.service.advanceTime(6);
      bench.start(({ body }, { write }) => ran.push(body) && write(), { maxDeliveries: byBody });

      await bench.expectEnd(["crashed:1", "crashed:2"]);
      expect(ran).toEqual(["crashed:1", "crashed:2"]);
      expect(bench.errors).toEqual([]);
    },
  ));

it("keeps the error of a last delivery that fails at its commit, and runs the job once", () =>
  forEach(some(databaseKinds, 0), { maxDeliveries: 5 }, async (bench) => {
    if (bench.store === "SQL") await bench.shop.admin.query(refuseCommits());
    let runs = 0;
    await bench.send("a");
    const check = { Key: { id: "none" }, ConditionExpression: "attribute_exists(id)" };
    bench.start((_, { outgoing }) => ++runs && Object(outgoing).check?.(check), {
      maxDeliveries: 1,
      retryDelaySeconds: 700,
    });

    await bench.expectEnd("", "a");
    expect(runs).toBe(1);
    expect(await bench.messagesOn("dead")).toMatchObject([
      { deadLetter: { reason: "rejected", note: expect.stringMatching(/no commit|^TransactionCanceledException/) } },
    ]);
  }));

postgresOnly.it.each<[string, () => unknown]>([
  ["throws", () => JSON.parse("")],
  ["returns 0", () => 0],
  ["returns text", () => "three"],
  ["is asynchronous", () => Promise.reject(new Error("late"))],
])("loses no message if the function %s", async (_, maxDeliveries) => {
  const bench = await newBench("queue: consume", { maxDeliveries: 2 });
  await bench.send("a");
  const failOnce = ({ deliveryCount }: Message) => deliveryCount === 1 && Promise.reject(new Error("no milk"));
  bench.start(failOnce, { maxDeliveries, retryDelaySeconds: 0 } as never);

  await bench.expectEnd("a");
  const mistake = expect.stringContaining("the function maxDeliveries has failed");
  expect(bench.errors).toEqual([mistake, "no milk", mistake]);
});

it("each kind of consumer refuses a wrong limit at its start", () =>
  forEach(some(handlerKinds, 1), {}, async ({ start }) => {
    for (const value of [0, 1.5, Number.NaN, "many", null]) {
      expect(() => start(() => {}, { maxDeliveries: value as never })).toThrow("maxDeliveries must be a function or");
    }
  }));
