import { randomBytes } from "node:crypto";
import type { Attached, PreparedPage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { RANDOM_DIGITS, withByte, xidOf } from "../../client/src/xid-format.ts";
import { allOf } from "../../shared/diagnosis/pages.ts";
import { partXids } from "../../shared/domain/pack.ts";
import type { Xid } from "../../shared/domain/xid.ts";
import { Failure } from "../failure.ts";
import { typed } from "../service/typed.ts";
import { type Calls, FailedCall, refusalOf } from "./calls.ts";

export interface Resource {
  readonly kind: "queue" | "exchange" | "session" | "transaction";
  readonly name: string;
  /** What the operator can type to remove it. */
  readonly commands: readonly string[];
}

/** `mayAppear`: the call that creates it got no answer, and may still be running. */
type Remove = (calls: Calls, mayAppear: boolean) => Promise<void>;

/** Longer than any run, so that no check depends on the service's speed. */
export const LONG_SECONDS = 3_600;

/** Not the client's, whose recovery decides the branches that have its format. */
const FORMAT_ID = 0x43524e56;

/** Of each kind. Each further call at a time costs a cold start, and a new AWS account may run only ten functions at once. */
const REMOVED_AT_ONCE = 3;

export interface Pack {
  readonly xid: string;
  readonly parts: readonly string[];
}

/** Names and creates the queues, the exchange, the session and the branches of one run, and removes them. */
export class Resources {
  readonly #id = randomBytes(8).toString("hex");
  readonly #owned = new Map<string, { resource: Resource; remove: Remove; mayAppear: boolean }>();
  /** Also the name of the session. */
  readonly prefix = `cairn-verify-${this.#id}`;
  readonly #xidPrefix = `${FORMAT_ID}.${this.#id}.`;
  readonly xids = { commit: `${this.#xidPrefix}01`, rollback: `${this.#xidPrefix}02` } as const;
  /** Of the branches that share their calls. */
  readonly sharedXids = [`${this.#xidPrefix}03`, `${this.#xidPrefix}04`] as const;
  /** Of the branch whose commit also acquires. */
  readonly consumerXid = `${this.#xidPrefix}05`;
  /** Of the branch that a resumed session finds in doubt. */
  readonly resumedXid = `${this.#xidPrefix}06`;

  queue(purpose: string): string {
    return `${this.prefix}-${purpose}`;
  }

  async createQueue(calls: Calls, purpose: string, settings: object = {}): Promise<void> {
    const name = this.queue(purpose);
    await this.ownQueue(
      name,
      calls.call("PUT", `/queues/${name}`, { leaseSeconds: LONG_SECONDS, deadLetterQueue: null, ...settings }),
    );
  }

  /** Returns its name. Its deletion is forced, because the queue that sends to it may still exist. */
  async createDeadLetterQueue(calls: Calls, purpose = "dead"): Promise<string> {
    const name = this.queue(purpose);
    await this.ownQueue(name, calls.call("PUT", `/queues/${name}`, { deadLetterQueue: null }), true);
    return name;
  }

  ownQueue<T>(name: string, creating: Promise<T>, force?: true): Promise<T> {
    const commands = [typed("delete", [name], { "with-messages": true, force })];
    const path = `/queues/${name}${force ? "?force=true" : ""}`;
    return this.#own({ kind: "queue", name, commands }, creating, deleting(path));
  }

  /** Returns its path. */
  async createExchange(calls: Calls): Promise<string> {
    const name = `${this.prefix}-exchange`;
    const path = `/exchanges/${name}`;
    const commands = [typed("exchange delete", [name])];
    await this.#own({ kind: "exchange", name, commands }, calls.call("PUT", path, { type: "topic" }), deleting(path));
    return path;
  }

  /** Begins or resumes the session. `headers` are those of its calls. */
  async attach(calls: Calls): Promise<Attached & { readonly headers: Record<string, string> }> {
    const name = this.prefix;
    const attached = await this.#own(
      { kind: "session", name, commands: [typed("session", [name], { end: true })] },
      calls.call<Attached>("PUT", `/sessions/${name}`, { timeoutSeconds: LONG_SECONDS }),
      deleting(`/sessions/${name}`),
    );
    return { ...attached, headers: { session: name, "session-epoch": String(attached.epoch) } };
  }

  async detach(calls: Calls): Promise<void> {
    await calls.call("DELETE", `/sessions/${this.prefix}`);
    this.disown(this.prefix);
  }

  /** `creating`: the start or the prepare that creates the branch. */
  ownBranch<T>(xid: string, creating: Promise<T>): Promise<T> {
    return this.#own({ kind: "transaction", name: xid, commands: rollingBack(xid) }, creating, (calls, mayAppear) =>
      this.#removeBranch(calls, xid, mayAppear),
    );
  }

  /** Names a pack of two parts. It must have the clients' format, but no client's database has the run's id, so no recovery takes it. */
  newPack(): Pack {
    const xid = xidOf(withByte(this.#id + randomBytes(RANDOM_DIGITS / 2).toString("hex"), 2));
    return { xid, parts: partXids(xid as Xid) };
  }

  ownPack<T>({ xid, parts }: Pack, preparing: Promise<T>): Promise<T> {
    const remove: Remove = async (calls, mayAppear) => {
      if (mayAppear) await refusalOf(usingUp(calls, xid), "not-allowed");
      for (const part of parts)
        await refusalOf(calls.call("POST", `/dtx/${part}/rollback`), "not-found", "other-outcome");
    };
    return this.#own({ kind: "transaction", name: xid, commands: parts.flatMap(rollingBack) }, preparing, remove);
  }

  /** The xids of this run that the service lists as prepared. With a pack, those of its parts. */
  async prepared(calls: Calls, pack?: Pack): Promise<readonly string[]> {
    const api = { call: calls.call.bind(calls), nowMs: Date.now };
    const path = withQuery("/dtx", { state: "prepared", xidPrefix: pack?.xid.slice(0, -1) ?? this.#xidPrefix });
    const { entries } = await allOf(api, path, (page: PreparedPage) => page.branches);
    return entries.map(({ xid }) => xid).toSorted();
  }

  /** For a resource that is known to be gone. */
  disown(name: string): void {
    this.#owned.delete(name);
  }

  get left(): readonly Resource[] {
    return [...this.#owned.values()].map(({ resource }) => resource);
  }

  /** All kinds at once, so that a route that hangs leaves only its own resources behind. */
  async removeAll(calls: Calls): Promise<void> {
    const errors: unknown[] = [];
    const removing = [...Map.groupBy(this.#owned.values(), ({ resource }) => resource.kind).values()].flatMap((all) => {
      const left = all.values();
      return Array.from({ length: REMOVED_AT_ONCE }, async () => {
        for (const { resource, remove, mayAppear } of left) {
          await remove(calls, mayAppear).then(
            () => this.disown(resource.name),
            (error: unknown) => errors.push(error),
          );
        }
      });
    });
    await Promise.all(removing);
    const lines = errors.flatMap((error) => (error instanceof Failure ? error.lines : String(error)));
    if (lines.length > 0) throw new Failure([...new Set(lines)]);
  }

  async #own<T>(resource: Resource, creating: Promise<T>, remove: Remove): Promise<T> {
    const owned = { resource, remove, mayAppear: false };
    // A session that is resumed exists even if this call is refused.
    const isNew = !this.#owned.has(resource.name);
    this.#owned.set(resource.name, owned);
    try {
      return await creating;
    } catch (error) {
      if (isNew && error instanceof FailedCall && error.isRefused) this.disown(resource.name);
      owned.mayAppear = !(error instanceof FailedCall && error.isAnswered);
      throw error;
    }
  }

  async #removeBranch(calls: Calls, xid: string, mayAppear: boolean): Promise<void> {
    const rollBack = (): Promise<unknown> => calls.call("POST", `/dtx/${xid}/rollback`);
    const refusal = await refusalOf(rollBack(), "not-found", "other-outcome", "illegal-state");
    if (refusal === "illegal-state") {
      // The session still works in it.
      await this.detach(calls);
      await refusalOf(rollBack(), "not-found");
    } else if (refusal === "not-found" && mayAppear) {
      if (await refusalOf(usingUp(calls, xid), "not-allowed")) await rollBack();
    }
    // If the list is what is broken, the answer to the rollback must do.
    const listed = await this.prepared(calls).catch((): readonly string[] => []);
    if (listed.includes(xid)) throw new Failure([`${xid} is still prepared after its rollback`]);
  }
}

const rollingBack = (xid: string): readonly string[] => [
  typed("decide", [xid, "rollback"], { reason: "verify" }),
  typed("decide", [xid, "forget"]),
];

/** An empty commit uses up the xid, so a late prepare is refused. If the prepare wins, the commit is. */
const usingUp = (calls: Calls, xid: string): Promise<unknown> =>
  calls.call("POST", `/dtx/${xid}/commit`, { onePhase: true, enqueue: [] });

const deleting =
  (path: string): Remove =>
  async (calls, mayAppear) => {
    if ((await refusalOf(calls.call("DELETE", path), "not-found")) && mayAppear) {
      throw new Failure([`${path} does not exist, but the call that creates it may still arrive`]);
    }
  };
