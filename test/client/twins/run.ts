/** Runs a program in a transaction, as an application would. */
import { setImmediate as nextTurn } from "node:timers/promises";
import * as z from "zod";
import type { Cairn } from "../../../client/src/index.ts";
import type { Transaction } from "../../../client/src/postgres.ts";
import { insert, insertAll } from "../support/sql/statements.ts";
import type { Nested, Program, Send, Step } from "./programs.ts";

/** Longer than a send waits for its mark. */
export const PAUSE_MS = 320;

/** What differs between adapters. */
export interface Means {
  readonly cairn: Cairn;
  readonly queue: string;
  /** A send is a statement, so it can't be awaited while a cursor is open. */
  readonly hasOutbox: boolean;
  add(client: unknown, item: string): PromiseLike<unknown>;
  /** Undefined if the adapter has only savepoint statements. */
  readonly nested: ((client: unknown, work: (inner: unknown) => Promise<void>) => Promise<unknown>) | undefined;
  /** Runs `read` while no other statement can run on the connection. Undefined if the adapter has no cursors. */
  readonly withCursor:
    | ((tx: Transaction<unknown>, client: unknown, read: () => Promise<void>) => Promise<void>)
    | undefined;
  /** A sibling's savepoint may come between two statements that begin at once, so even two INSERTs could differ in their fate. */
  readonly reordersStatements?: boolean;
  delayAnswers(): void;
}

interface Scope {
  /** The ORM's innermost transaction. A program that never asks for it lets the client save its marks. */
  client(): unknown;
  /** While a cursor is open, this collects the statements instead of awaiting them. */
  readonly queued?: Promise<unknown>[];
}

const ignore = () => {};

export async function runProgram(program: Program, tx: Transaction<unknown>, means: Means): Promise<void> {
  const { cairn, queue } = means;
  const slowQueue = cairn.queue(queue, { schema: z.string().refine(() => nextTurn(true)) });
  let savepoints = 0;

  const sends: Record<Send["form"], (item: string) => Promise<void>> = {
    plain: (item) => tx.send(queue, item),
    group: (item) => tx.send(queue, item, { group: item }),
    key: (item) => tx.send(queue, item, { key: item }),
    "asynchronous schema": (item) => tx.send(slowQueue, item),
    timer: (item) => tx.schedule(queue, item, item, { inSeconds: 3_600 }),
  };

  /** Waits for all, so that none is still running when an error ends the function. */
  const all = async (work: readonly Promise<unknown>[]) => {
    await Promise.allSettled(work);
    await Promise.all(work);
  };

  const orQueue = ({ queued }: Scope, statement: Promise<unknown>) => {
    if (queued === undefined) return statement;
    statement.catch(ignore);
    queued.push(statement);
    return undefined;
  };

  async function send({ item, form, twin }: Send, scope: Scope) {
    if (twin.startsWith("before")) await tx.query(insert, [item]);
    if (twin === "before a pause") means.delayAnswers();
    const inserting = twin === "at once" ? orQueue(scope, tx.query(insert, [item])) : undefined;
    const sending = sends[form](item);
    await all([inserting, means.hasOutbox ? orQueue(scope, sending) : sending].filter((one) => one !== undefined));
    if (twin === "after") await means.add(scope.client(), item);
  }

  async function nest({ kind, steps, end }: Nested, scope: Scope) {
    const work = async (inner: Scope) => {
      await runAll(steps, inner);
      if (end === "failed statement") await means.add(inner.client(), null as never);
      if (end === "throw") throw new Error("undo");
    };
    if (kind === "nested" && means.nested !== undefined)
      return means.nested(scope.client(), (inner) => work({ client: () => inner })).catch(ignore);
    const name = `part_${++savepoints}`;
    await orQueue(scope, tx.query(`savepoint ${name}`));
    // postgres.js fails a transaction after any error outside its own savepoints.
    const body = end === "failed statement" ? runAll(steps, scope).then(() => Promise.reject()) : work(scope);
    await body.catch(() => orQueue(scope, tx.query(`rollback to savepoint ${name}`)));
    return orQueue(scope, tx.query(`release savepoint ${name}`));
  }

  async function run(step: Step, scope: Scope): Promise<unknown> {
    switch (step.kind) {
      case "send":
        return send(step, scope);
      case "nested":
      case "savepoint":
        return nest(step, scope);
      case "burst": {
        const rows = step.items.map((body) => ({ body }));
        return all([insertAll(tx, rows), ...step.items.map(sends.group)]);
      }
      case "cursor": {
        if (means.withCursor === undefined) return runAll(step.steps, scope);
        const queued: Promise<unknown>[] = [];
        await means.withCursor(tx, scope.client(), () => runAll(step.steps, { ...scope, queued }));
        return all(queued);
      }
      case "branches":
        if (means.reordersStatements && step.branches.flat().some((one) => "end" in one))
          return runAll(step.branches.flat(), scope);
        return all(step.branches.map((steps) => runAll(steps, scope)));
      case "late answers":
        return means.delayAnswers();
      case "blocked thread":
        // After the next send has begun to wait.
        return void setImmediate(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MS));
      case "call":
        return tx.query("call harmless()");
      case "early commit":
        return tx.query("call commits()");
    }
  }

  async function runAll(steps: readonly Step[], scope: Scope): Promise<void> {
    for (const step of steps) await run(step, scope);
  }

  // Applications keep the client in a variable, so Cairn doesn't see each use of it.
  let client: unknown;
  await runAll(program.steps, { client: () => (client ??= tx.client) });
  if (program.throws) throw new Error("the program throws");
}
