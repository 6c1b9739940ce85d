/** What an application does before and after the backups of its store. */
import assert from "node:assert/strict";
import type { Message } from "../../../client/src/index.ts";
import { bodiesOf, expectOk, take } from "../../support/steps/moves.ts";
import { declare, HOUR, type Stage, until } from "../stage.ts";
import { threeOrders } from "../work/clients.ts";
import type { Step } from "./databases.ts";

/** The first commit record can't name its job. It is in each backup. */
export const declareQueues: Step = async ({ name, cairn, db, commit }, stage) => {
  const { c } = stage;
  const plain = ["dead", "in", "out", "relayed", "routed", "later", "yearly", "doubt"];
  await declare(c, Object.fromEntries(plain.map((queue) => [`${name}-${queue}`, {}])));
  await declare(c, { [`${name}-failing`]: { deadLetterQueue: `${name}-dead` } });
  await cairn.exchange(`${name}-events`).create({ type: "fanout" });
  await cairn.exchange(`${name}-events`).bind(`${name}-routed`);
  await db.recover();
  await cairn.queue(`${name}-in`).send("unnamed");
  const { deliveryId } = await leaseJob(stage, `${name}-in`, "unnamed");
  await commit((tx) => tx.accept({ deliveryId }));
};

export const firstLoss: Step = ({ name, commit }) => commit((tx) => tx.send(`${name}-out`, "first loss"));

/** Two jobs for each way in which the log names one. Only the first will be handled. */
export const beforeBackup: Step = async ({ name, cairn, commit }, stage) => {
  const { c, runSchedule } = stage;
  const queue = cairn.queue(`${name}-in`);
  for (const fate of ["handled", "open"]) {
    await commit((tx) => tx.send(queue.name, `${fate} marked`));
    await queue.send(`${fate} plain`);
    await queue.send(`${fate} named`, { messageId: `${fate} 7` });
    await queue.schedule(fate, `${fate} timer`, { at: new Date() });
    await until("the timer has fired", async () => {
      await runSchedule();
      return (await bodiesOf(c, queue.name)).includes(`"${fate} timer"`);
    });
    await cairn.queue(`${name}-failing`).send(`${fate} dead`, { messageId: `${fate} 8` });
    expectOk(await c.reject([(await leaseJob(stage, `${name}-failing`, `${fate} dead`)).deliveryId]));
  }
  await cairn.queue(`${name}-later`).schedule("cancelled", "cancelled", { inSeconds: HOUR });
};

export const inDoubt: Step = ({ name, cairn, db, network }, stage) =>
  threeOrders(stage, network, async (item, signal) => {
    await cairn.queue(`${name}-doubt`).send(item);
    const job = await leaseJob(stage, `${name}-doubt`, item);
    await db.transaction(
      async (tx) => {
        await tx.accept(job);
        await tx.schedule(`${name}-later`, item, item, { inSeconds: HOUR });
      },
      { signal },
    );
  });

/** Ends the branches in doubt, of which one gets the record `aborted`. */
export const recovery: Step = async ({ db }, { c }) => {
  const id = await db.databaseId();
  await until("the branches are old enough for a recovery", async () => {
    await db.recover();
    return !(await c.recover()).some(({ xid }) => xid.includes(id));
  });
};

export const afterBackup: Step = async ({ name, commit }, stage) => {
  const [out, relayed, later] = [`${name}-out`, `${name}-relayed`, `${name}-later`];
  const jobs = [await leaseJob(stage, `${name}-dead`, "handled dead")];
  for (const way of ["marked", "plain", "named", "timer"])
    jobs.push(await leaseJob(stage, `${name}-in`, `handled ${way}`));
  await commit(async (tx) => {
    for (const job of jobs) await tx.accept(job);
    await tx.send(out, "grüße 🪨", { group: "g", messageId: "m-1", headers: { text: "a", number: 1.5, flag: true } });
  });
  await commit(async (tx) => {
    await tx.send(out, Uint8Array.of(0, 255), { group: "g" });
    for (const body of ["keyed", "absorbed"]) await tx.send(out, body, { key: "k" });
    for (const body of ["handled", "open"]) await tx.send(relayed, body);
    await tx.publish(`${name}-events`, "order.paid", "published");
    await tx.send(later, "delayed", { delaySeconds: HOUR });
    await tx.send(later, "on time", { at: new Date(Date.now() + HOUR * 1_000) });
  });
  const job = await leaseJob(stage, relayed, "handled");
  await commit(async (tx) => {
    await tx.accept(job);
    await tx.schedule(later, "set", "set", { inSeconds: HOUR });
    await tx.cancelTimer(later, "cancelled");
    await tx.schedule(`${name}-yearly`, "yearly", "yearly", { cron: "0 0 1 1 *" });
  });
};

async function leaseJob({ c }: Stage, queue: string, body: string): Promise<Message> {
  const [delivery] = await take(c, queue, 1, HOUR);
  assert.equal(delivery?.body, JSON.stringify(body), `the next job of ${queue}`);
  return { ...delivery, queue } as unknown as Message;
}
