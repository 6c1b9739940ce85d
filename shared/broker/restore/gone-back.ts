/**
 * A store can be restored without Cairn's commands, as from a disk's snapshot, and nothing in its data shows that. But a database that
 * keeps the redo log has two kinds of evidence of how far its store had come, and no outage looks like either:
 *
 * - It writes a commit record only after the store has prepared the branch. So the store must know its records, for a day. The newest
 *   one is not enough, because its branch may have been prepared before a lost one. It would take a hundred such branches to hide a loss.
 * - It notes the epoch with which the store has answered its last recovery. So its session must have that epoch, however old it is.
 *
 * A store goes back only while its server is down, or has lost its own database. So each server checks each database once, before its
 * first prepare or recovery. A client sends its evidence with those calls. If it has read that before this server began, it is asked to
 * read it again. Only such fresh evidence holds a store, because the database may have gone back together with it.
 */
import { EVIDENCE_NEEDED, xidOf } from "../../../client/src/xid-format.ts";
import { REMEMBERED_SECONDS } from "../../domain/limits.ts";
import { packOf } from "../../domain/pack.ts";
import { type Refusal, refuse } from "../../domain/refusal.ts";
import { type Evidence, heldDetail } from "../../domain/restore.ts";
import { DATABASE_SESSION_PREFIX } from "../../domain/session.ts";
import type { Xid } from "../../domain/xid.ts";
import { branchKey, outcomeKey, storeKey } from "../../records/keys.ts";
import { readRestore, readStore } from "../../records/store.ts";
import { logProblem } from "../../telemetry/log.ts";
import type { Context } from "../base/context.ts";
import type { StoreFormat } from "../base/format.ts";
import { loadSession } from "../base/sessions.ts";
import { isSurelyUnknown } from "../dtx/stored.ts";
import { changeHold, loadHold } from "./hold.ts";

/** The store may have forgotten an older transaction. */
const KNOWN_MS = (REMEMBERED_SECONDS - 3_600) * 1_000;
/** Any caller can make ids up. */
const MOST_DATABASES = 10_000;

type Scope = Context & { readonly format: StoreFormat };

/** The databases that agree with the store, as one server knows them. */
export class CheckedDatabases {
  readonly #ids = new Set<string>();
  readonly #serverChanges: () => number;
  #changes: number;
  #sinceMs = performance.now();

  /** `serverChanges` rises if the store may have gone back while this process ran. */
  constructor(serverChanges: () => number = () => 0) {
    this.#serverChanges = serverChanges;
    this.#changes = serverChanges();
  }

  /** Refuses the call unless the store has all that these databases have seen of it. */
  async check(context: Scope, all: readonly Evidence[]): Promise<Refusal | undefined> {
    const changes = this.#serverChanges();
    if (changes !== this.#changes) this.#sinceMs = performance.now();
    if (changes !== this.#changes || this.#ids.size > MOST_DATABASES) this.#ids.clear();
    this.#changes = changes;
    for (const evidence of context.format.isHeld ? [] : all) {
      if (this.#ids.has(evidence.database)) continue;
      const isFresh = evidence.readMsAgo <= performance.now() - this.#sinceMs;
      if (!isFresh && !evidence.isFinal) return refuse("unavailable", EVIDENCE_NEEDED);
      const sinceMs = await findLoss(context, evidence);
      if (sinceMs !== undefined)
        return isFresh ? hold(context, evidence, sinceMs) : refuse("unavailable", EVIDENCE_NEEDED);
      if (isFresh && changes === this.#serverChanges()) this.#ids.add(evidence.database);
    }
    return undefined;
  }
}

/** Undefined if the store lacks nothing. Otherwise, the time at which it has last heard of the database. */
async function findLoss(context: Scope, { database, epoch, commits }: Evidence): Promise<number | undefined> {
  const session = await loadSession(context, DATABASE_SESSION_PREFIX + database);
  const heardAtMs = session && session.expiresAtMs - session.timeoutSeconds * 1_000;
  // Cairn's own restore ends the session, whose epoch then catches up.
  if (session?.state === "attached" && session.epoch < epoch) return heardAtMs;
  // `cairn reconcile` repeats a transaction under another xid, and only if it has work left.
  const restore = readRestore(await context.store.read(storeKey));
  const knownAfterMs = Math.max(context.now() - KNOWN_MS, restore?.isReconciled ? Number(restore.restoredAtMs) : 0);
  const records = commits
    // If one of the clocks is wrong or has stepped, the earlier time is the safe one.
    .map(({ gtrid, atMs, ageMs }) => ({ xid: xidOf(gtrid) as Xid, atMs: Math.min(atMs, context.now() - ageMs) }))
    .filter(({ atMs }) => atMs > knownAfterMs)
    .toSorted((a, b) => a.atMs - b.atMs);
  const outcomes = await context.store.readAll(records.map(({ xid }) => outcomeKey(packOf(xid) ?? xid)));
  for (const [i, { xid, atMs }] of records.entries())
    if (outcomes[i] === undefined && !(await knows(context, xid))) return Math.min(heardAtMs ?? atMs, atMs);
  return undefined;
}

/** An outcome counts even if it has expired, and that of a pack even if it was unpacked. */
async function knows(context: Scope, xid: Xid): Promise<boolean> {
  for (const one of [packOf(xid) ?? [], xid].flat()) {
    // In this order, because a branch turns into an outcome.
    if ((await context.store.read(branchKey(one))) ?? (await context.store.read(outcomeKey(one)))) return true;
    if (!(await isSurelyUnknown(context, one))) return true;
  }
  return false;
}

async function hold(context: Scope, evidence: Evidence, sinceMs: number): Promise<Refusal> {
  const { store, format, now } = context;
  // A program with a wrong URL must not stop the programs that belong here.
  if (readStore(await store.read(storeKey)).storeId !== evidence.store) return refuse("unavailable", OTHER_STORE);
  if (evidence.isLimited) {
    logProblem(WITHOUT_HOLD, {});
    return refuse("unavailable", WITHOUT_HOLD);
  }
  if ((await loadHold(store)) === undefined) {
    await changeHold(store, { sinceMs, unsureUntilMs: 0, isNew: false, isNoticed: true }, now());
  }
  format.holdReason ??= "gone-back";
  logProblem(heldDetail("gone-back"), {});
  return refuse("unavailable", heldDetail("gone-back"));
}

const OTHER_STORE =
  "this service no longer has the store with which your database has committed: check the URL, and that Cairn's data outlives its process, as on a volume. If that store is lost, stop the service, and restore its backup or run `cairn reconcile`";

/** A token for single queues must not be able to stop the others. */
const WITHOUT_HOLD =
  "a database says that this store has gone back, so its transactions are refused. Its token is limited, and can't hold the store. Stop the service, and run `cairn reconcile`, with `--from URL` for each database";
