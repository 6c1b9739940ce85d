import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Lost, Refused, send } from "./calls.ts";
import type { Message } from "./lines.ts";
import { requestsOf } from "./lines.ts";
import type { Decision, TransactionLog } from "./transaction-log.ts";
import type { Victim } from "./victim.ts";

/** The session of one worker. Recovery resumes it, which raises its epoch. */
export interface Session {
  readonly name: string;
  epoch: number;
}

export interface Delivery extends Message {
  readonly deliveryId: string;
}

/** What a worker can do in a branch. */
export interface BranchWork {
  /** Leases up to this many messages. This need not be part of the branch. */
  take(queue: string, maxMessages: number): Promise<readonly Delivery[]>;
  begin(): Promise<void>;
  publish(queue: string, messages: readonly Message[]): Promise<void>;
  accept(deliveries: readonly Delivery[]): Promise<void>;
}

interface InDoubt {
  readonly branches: readonly { readonly xid: string }[];
  readonly cursor?: string;
}

/** Branches that a recovery found in doubt, and their decisions. */
export interface Recovered {
  readonly commit: number;
  readonly rollback: number;
}

/** The transaction manager. It survives crashes of the service, and decides every branch. */
export interface TransactionManager {
  attach(session: Session): Promise<void>;
  /**
   * Runs work in a branch and completes it with a two-phase commit. Returns the result of the work if the branch was
   * committed or never started. Undefined if it was rolled back: then the worker starts over.
   */
  attempt<T>(session: Session, work: (branch: BranchWork) => Promise<T>): Promise<T | undefined>;
  /** After a restart: resumes the sessions, lists the branches in doubt, and decides them as the log says. */
  recover(baseUrl: string): Promise<Recovered>;
}

const LEASE_SECONDS = 600;
const TIMEOUT_SECONDS = 600;
const SESSION_SECONDS = 86_400;

export function transactionManager(victim: Victim, log: TransactionLog): TransactionManager {
  const sessions: Session[] = [];

  /** Attaches or resumes the session. Repeats the call until a response arrives. */
  const attach = async (session: Session): Promise<void> => {
    const { epoch } = await answered(() =>
      victim.call<{ epoch: number }>({}, "PUT", `/sessions/${session.name}`, { timeoutSeconds: SESSION_SECONDS }),
    );
    session.epoch = epoch;
    if (!sessions.includes(session)) sessions.push(session);
  };

  const carryOut = async (xid: string, decision: Decision): Promise<void> => {
    try {
      await answered(() => victim.call({}, "POST", `/dtx/${xid}/${decision}`, {}));
    } catch (error) {
      // The branch was never started, or was rolled back and forgotten. Both count as rolled back.
      if (error instanceof Refused && error.code === "not-found" && decision === "rollback") return;
      throw error;
    }
  };

  return {
    attach,
    async attempt(session, work) {
      const xid = `1.${randomBytes(12).toString("hex")}.${randomBytes(4).toString("hex")}`;
      const { epoch } = session;
      const scope = { session: session.name, epoch };
      const verb = (name: string) => victim.call(scope, "POST", `/dtx/${xid}/${name}`, {});
      let isBegun = false;
      let requests = 0;
      const branch: BranchWork = {
        async take(queue, maxMessages) {
          const wanted = { maxMessages, waitSeconds: 1, leaseSeconds: LEASE_SECONDS };
          const path = `/queues/${queue}/deliveries`;
          return (await victim.call<{ deliveries: readonly Delivery[] }>(scope, "POST", path, wanted)).deliveries;
        },
        async begin() {
          isBegun = true;
          await victim.call(scope, "POST", `/dtx/${xid}/start`, { timeoutSeconds: TIMEOUT_SECONDS });
        },
        async publish(queue, messages) {
          for (const request of requestsOf(messages)) {
            requests += 1;
            const inBranch = { ...scope, xid, idempotencyKey: `${xid}-${requests}` };
            await victim.call(inBranch, "POST", `/queues/${queue}/messages`, { messages: request });
          }
        },
        async accept(deliveries) {
          const deliveryIds = deliveries.map(({ deliveryId }) => deliveryId);
          const { outcomes } = await victim.call<{ outcomes: readonly { readonly status: string }[] }>(
            { ...scope, xid },
            "POST",
            "/deliveries/accept",
            { deliveryIds },
          );
          const other = outcomes.find(({ status }) => status !== "accepted");
          if (other !== undefined) throw new Refused("an accept", other.status, `in branch ${xid}`);
        },
      };
      let answer: { readonly of: Awaited<ReturnType<typeof work>> } | undefined;
      try {
        answer = { of: await work(branch) };
        if (!isBegun) return answer.of;
        // `end` succeeds even if the branch was rolled back; `prepare` does not.
        await verb("end");
        await verb("prepare");
      } catch (error) {
        if (!isExpected(error, session.epoch !== epoch)) throw error;
        answer = undefined;
        // A worker whose responses were lost resumes its session, which ends its leases and open branches. Recovery may have done so.
        if (session.epoch === epoch) await attach(session);
      }
      if (!isBegun) return undefined;
      const decision = log.decide(xid, answer === undefined ? "rollback" : "commit");
      await carryOut(xid, decision);
      return decision === "commit" ? answer?.of : undefined;
    },
    async recover(baseUrl) {
      for (const session of sessions) {
        const path = `/sessions/${session.name}`;
        const { epoch } = await send<{ epoch: number }>(baseUrl, {}, "PUT", path, { timeoutSeconds: SESSION_SECONDS });
        session.epoch = epoch;
      }
      const recovered = { commit: 0, rollback: 0 };
      for (const xid of await inDoubt(baseUrl)) {
        // A branch without a decision in the log is never committed.
        const decision = log.decide(xid, "rollback");
        await send(baseUrl, {}, "POST", `/dtx/${xid}/${decision}`, {});
        recovered[decision] += 1;
      }
      return recovered;
    },
  };
}

/** The xids of all prepared branches. */
export async function inDoubt(baseUrl: string): Promise<readonly string[]> {
  const xids: string[] = [];
  let cursor = "";
  for (;;) {
    const page = await send<InDoubt>(baseUrl, {}, "GET", `/dtx?state=prepared${cursor}`);
    xids.push(...page.branches.map(({ xid }) => xid));
    if (page.cursor === undefined) return xids;
    cursor = `&cursor=${encodeURIComponent(page.cursor)}`;
  }
}

/** A kill loses one response of a call. More lost responses mean that the service is down for another reason. */
const ATTEMPTS = 20;
const WAIT_MS = 100;

/** Repeats a call until a response arrives. Only for calls that are safe to repeat. */
async function answered<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof Lost) || attempt === ATTEMPTS) throw error;
    }
    await sleep(WAIT_MS);
  }
}

/** A kill explains lost responses, and refusals of work that was started before it. */
const isExpected = (error: unknown, isAfterKill: boolean): boolean =>
  error instanceof Lost || (error instanceof Refused && (isAfterKill || error.code === "unavailable"));
