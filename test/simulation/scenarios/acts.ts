/** What actors do. Unless an argument says otherwise, acts concern session s, branch X and exchange e. */
import { setTimeout as sleep } from "node:timers/promises";
import { failedMessages, queueEvent } from "../../../local/triggers/queue-event.ts";
import type { Client, Context, StartFlags } from "../../support/http/client.ts";
import type { BindingInput, MessageInput, QueueSettings, Work } from "../../support/http/shapes.ts";
import type { Act, Reply, Stage } from "./scenario.ts";
import { X } from "./state.ts";

export const call = (route: string, send: (client: Client, stage: Stage) => Promise<Reply>): Act => ({
  route,
  run: (stage) => send(stage.client, stage),
});

/** Something that has no response. */
export const doing = (work: (stage: Stage) => unknown): Act => ({
  async run(stage) {
    await work(stage);
    return "done";
  },
});

/** All clocks jump. */
export const wait = (seconds: number): Act =>
  doing(async ({ scheduler }) => {
    await scheduler.step({ operation: `${seconds} s pass`, input: {} });
    scheduler.nowMs += seconds * 1000;
  });

// The headers of a request

const within = (act: Act, context: Context): Act => ({
  ...act,
  run: (stage) => act.run({ ...stage, client: stage.client.with(context) }),
});
/** With the session's first epoch. */
export const inSession = (act: Act, session = "s"): Act => within(act, { session, epoch: 1 });
export const inBranch = (act: Act, xid: string = X, session = "s"): Act => within(inSession(act, session), { xid });
export const asCommand = (act: Act): Act => within(inSession(act), { prefersAsync: true });
export const keyed = (act: Act): Act => ({
  ...act,
  run: (stage) => act.run({ ...stage, headers: { "idempotency-key": "key" } }),
});

// Queues

export const declare = (queue: string, settings?: QueueSettings): Act =>
  call("PUT /queues/{queue}", (c) => c.declare(queue, settings));
export const change = (queue: string, settings: QueueSettings): Act =>
  call("PATCH /queues/{queue}", (c) => c.changeQueue(queue, settings));
/** Without `force`, it reads all queues to see whether one sends dead letters here, which gives many more orders. */
export const deleteQueue = (queue: string, flags: Parameters<Client["deleteQueue"]>[1] = { force: true }): Act =>
  call("DELETE /queues/{queue}", (c) => c.deleteQueue(queue, flags));
export const getQueue = (queue: string): Act => call("GET /queues/{queue}", (c) => c.getQueue(queue));
export const getSettings = (queue: string): Act =>
  call("GET /queues/{queue}/settings", (c) => c.call("GET", `/queues/${queue}/settings`));
export const browse = (...args: Parameters<Client["browse"]>): Act =>
  call("GET /queues/{queue}/messages", (c) => c.browse(...args));
export const purge = (...args: Parameters<Client["purge"]>): Act =>
  call("POST /queues/{queue}/purge", (c) => c.purge(...args));
export const redrive = (...args: Parameters<Client["redrive"]>): Act =>
  call("POST /queues/{queue}/redrive", (c) => c.redrive(...args));
/** Those of the first `count` messages. */
export const endLeases = (queue: string, count = 1): Act =>
  call("POST /queues/{queue}/leases/end", (c) => c.endLeases(queue, [...Array(count).keys()].map(String)));
export const endDelays = (...args: Parameters<Client["endDelays"]>): Act =>
  call("POST /queues/{queue}/delays/end", (c) => c.endDelays(...args));

// Messages

/** A text stands for a message with this body and id. */
export type Sent = string | readonly MessageInput[];
const inputOf = (sent: Sent): readonly MessageInput[] =>
  typeof sent === "string" ? [{ body: sent, messageId: sent }] : sent;

export const enqueue = (queue: string, sent: Sent = "m01"): Act =>
  call("POST /queues/{queue}/messages", (c, { headers }) => c.enqueue(queue, inputOf(sent), headers));
export const enqueueInSteps = (queue: string, messages: readonly MessageInput[]): Act =>
  call("POST /queues/{queue}/messages", (c, { headers = {} }) =>
    c.call("POST", `/queues/${queue}/messages`, { body: { messages, inSteps: true }, headers }),
  );
/** From then on, the actor settles these deliveries instead of those of the scene. */
export const acquire = (queue: string, maxMessages = 1, settle: "explicit" | "none" = "explicit"): Act =>
  call("POST /queues/{queue}/deliveries", async (c, { ids }) => {
    const answer = await c.acquire(queue, { maxMessages, settle });
    if (answer.problem === undefined) ids.splice(0, ids.length, ...answer.body.deliveries.map((one) => one.deliveryId));
    return answer;
  });
export const accept: Act = call("POST /deliveries/accept", (c, { ids }) => c.accept(ids));
export const acceptAndAcquire = (queue: string, maxMessages: number): Act =>
  call("POST /queues/{queue}/deliveries", (c, { ids }) =>
    c.call("POST", `/queues/${queue}/deliveries`, { body: { accept: ids, maxMessages } }),
  );
export const release: Act = call("POST /deliveries/release", (c, { ids }) => c.release(ids));
export const releaseLater: Act = call("POST /deliveries/release", (c, { ids }) => c.release(ids, { delaySeconds: 55 }));
export const fail: Act = call("POST /deliveries/release", (c, { ids }) =>
  c.release(ids, { delaySeconds: 55, reason: "the bank is down" }),
);
export const reject: Act = call("POST /deliveries/reject", (c, { ids }) => c.reject(ids, "no use"));
export const extend = (seconds: number): Act => call("POST /deliveries/extend", (c, { ids }) => c.extend(ids, seconds));

// Exchanges

export const declareExchange = (type = "fanout", name = "e", alternateExchange: string | null = null): Act =>
  call("PUT /exchanges/{exchange}", (c) => c.declareExchange(name, { type, alternateExchange }));
export const getExchange = (name = "e"): Act => call("GET /exchanges/{exchange}", (c) => c.getExchange(name));
export const deleteExchange = (name = "e"): Act => call("DELETE /exchanges/{exchange}", (c) => c.deleteExchange(name));
export const bind = (queue: string, more?: Partial<BindingInput>): Act =>
  call("PUT /exchanges/{exchange}/bindings", (c) => c.bind("e", { queue, ...more }));
export const unbind = (queue: string, more?: { readonly bindingKey: string }): Act =>
  call("DELETE /exchanges/{exchange}/bindings", (c) => c.unbind("e", { queue, ...more }));
export const listBindings: Act = call("GET /exchanges/{exchange}/bindings", (c) => c.listBindings("e"));
export const publish = (sent: Sent = "m01", more?: Parameters<Client["publish"]>[2]): Act =>
  call("POST /exchanges/{exchange}/messages", (c, { headers }) => c.publish("e", inputOf(sent), more, headers));

// Sessions

/** Also resumes a session that exists. */
export const attach = (session = "s", seconds = 86_400): Act =>
  call("PUT /sessions/{session}", (c) => c.attach(session, seconds));
export const keepAlive: Act = inSession(attach());
export const detach = (session = "s"): Act => call("DELETE /sessions/{session}", (c) => c.detach(session));
export const sync: Act = inSession(call("POST /sessions/{session}/sync", (c) => c.sync("s", 0)));

// Branches

export const start = (flags: StartFlags = { timeoutSeconds: 3600 }, xid: string = X, session = "s"): Act =>
  inSession(
    call("POST /dtx/{xid}/start", (c) => c.start(xid, flags)),
    session,
  );
export const join = (session: string): Act => start({ join: true }, X, session);
export const end = (flags?: Parameters<Client["end"]>[1], xid: string = X, session = "s"): Act =>
  inSession(
    call("POST /dtx/{xid}/end", (c) => c.end(xid, flags)),
    session,
  );
/** The whole work of a branch, from the actor's deliveries. */
export type WorkOf = (ids: readonly string[]) => Work;
export const prepare = (xid: string = X, work?: WorkOf): Act =>
  call("POST /dtx/{xid}/prepare", (c, { ids }) => c.prepare(xid, work?.(ids)));
export const onePhase = (xid: string = X, work?: WorkOf): Act =>
  call("POST /dtx/{xid}/commit", (c, { ids }) => c.commit(xid, { onePhase: true, ...work?.(ids) }));
export const commit = (xid: string = X): Act => call("POST /dtx/{xid}/commit", (c) => c.commit(xid));
export const commitAndAcquire = (queue: string, xid: string = X): Act =>
  call("POST /consumers/{queue}/commit", (c) => c.call("POST", `/consumers/${queue}/commit`, { body: { xid } }));
export const rollback = (xid: string = X, flags?: Parameters<Client["rollback"]>[1]): Act =>
  call("POST /dtx/{xid}/rollback", (c) => c.rollback(xid, flags));
/** One call for several branches. Each of the `prepared` ones accepts one of the actor's deliveries, and enqueues to b. */
export const together = (prepared: readonly string[], committed: readonly string[] = []): Act =>
  call("POST /dtx", (c, { ids }) => {
    const prepare = prepared.map((xid, i) => ({
      xid,
      accept: [ids[i]],
      enqueue: [{ queue: "b", messages: inputOf(`z0${i}`) }],
    }));
    return c.call("POST", "/dtx", { body: { prepare, commit: committed.map((xid) => ({ xid })) } });
  });
export const heuristic = (outcome: "commit" | "rollback"): Act =>
  call("POST /dtx/{xid}/heuristic", (c) => c.heuristic(X, outcome));
export const forget: Act = call("POST /dtx/{xid}/forget", (c) => c.forget(X));
export const changeTimeout: Act = call("PUT /dtx/{xid}/timeout", (c) => c.setTimeout(X, 1800));
export const recovery: Act = call("POST /recovery", (c) => c.recovery());

// Functions without a route

/** If it fails, it runs again a minute later. */
export const job = (route: string): Act => ({
  route,
  ...doing(({ process }) => process.invoke(route, {}).catch(() => {})),
});

/** The workers empty the command queues. */
export const workers = (route = "worker/commands"): Act => ({
  route,
  ...doing(({ process, deliveries }) => process.runWorker(deliveries)),
});

/** A worker gets all messages of the scene's command queue in one batch. They also stay in the queue. */
export const worker: Act = call("worker/commands", async (_, { scene, process, local }) => {
  const batch = scene.queued.commands.map(({ group, id, body }) => ({
    MessageId: id,
    Body: body,
    Attributes: { MessageGroupId: group, ApproximateReceiveCount: "1" },
  }));
  if (batch.length === 0) throw new Error("the scene has sent nothing to the command queue");
  const result = await process.invoke("worker/commands", queueEvent(local.commands.arn, batch));
  const { length } = failedMessages(batch, result?.answer);
  return length === 0 ? "done" : `${length} failed`;
});

/** For a request that waits for the workers. They begin when it has had the time to store its command. */
export const whileWorkersRun = (act: Act): Act => ({
  ...act,
  async run(stage) {
    let isOver = false;
    const working = stage.scheduler.spawn("workers", async () => {
      for (await sleep(50); !isOver; await sleep(50)) await stage.process.runWorker();
    });
    const reply = await act.run(stage);
    isOver = true;
    await working;
    return reply;
  },
});
