/**
 * A recovery on a schedule should let an idle database sleep. Cairn can tell it about branches in doubt, but can't see the rows of the
 * outbox that a dead process has left. So before a process commits rows, it leaves a sign in Cairn: it attaches to a session, which
 * raises that session's epoch. One sign covers the commits of the next 30 s, and the session outlasts them.
 *
 * A recovery that has found the session expired, and has then emptied the outbox, knows that no row waits until the epoch changes. Until
 * then it asks only Cairn. No process removes a sign, so it doesn't matter which one hands the rows over, or whether that succeeds.
 * Rows without a sign, such as those of a trigger, are found once a day.
 */
import { createHash } from "node:crypto";
import type { Session } from "../api.ts";
import { RECOVERED_AFTER_MS } from "../coordinator/branch.ts";
import { listInDoubt } from "../coordinator/recovery.ts";
import { ifExists, isCode } from "../errors.ts";
import { joinable } from "../platform.ts";
import { endsWithin } from "../waiting.ts";
import { DATABASE_ID_DIGITS, ROWS_SESSION_PREFIX } from "../xid-format.ts";
import type { Source } from "./port.ts";

const COVERS_MS = 30_000;
/** The last transaction that a sign covers has a minute for its prepare and its COMMIT. */
const SESSION_SECONDS = 90;
/** How long a transaction waits for a sign that it can do without. */
const BRIEFLY_MS = 500;
const WAKE_EVERY_MS = 86_400_000;

interface Limits {
  readonly signal?: AbortSignal | undefined;
  readonly retryForMs?: number;
  readonly repeatForMs?: number | undefined;
}

export class Sleep {
  readonly #source: Source;
  /** By the wall clock, because another may stand still while a function is frozen. */
  #covered = { id: "", untilMs: 0 };
  #signing: Promise<unknown> | undefined;
  /** The sign that the last recovery has found, if it has left nothing to do. */
  #asleep: { readonly sign: string; readonly untilMs: number } | undefined;
  #mayListAll = true;

  constructor(source: Source) {
    this.#source = source;
  }

  /**
   * Call it before rows are committed. In a function it rejects if Cairn is down, because nothing would look for those rows. Any other
   * process keeps trying to hand them over.
   */
  async announceRows({ signal, repeatForMs }: Limits): Promise<void> {
    if (this.#source.coordinator.background.freezes) await this.#sign({ signal, repeatForMs });
    else await this.tryToAnnounceRows();
  }

  /** Never rejects. A hand-over meets the same faults, and reports them. */
  async tryToAnnounceRows(): Promise<void> {
    if (this.#isCovered()) return;
    const { background, connection } = this.#source.coordinator;
    const attempt = async (): Promise<void> => {
      await this.#sign({ retryForMs: 0, signal: background.signal }).catch(() => {});
      this.#signing = undefined;
    };
    // All transactions share one attempt, and wait only at its beginning. A function can't leave one running.
    const briefMs = connection.isDown ? 0 : BRIEFLY_MS;
    const waitMs = background.freezes ? Number.POSITIVE_INFINITY : briefMs;
    this.#signing = joinable(this.#signing) ?? endsWithin(waitMs, background.run(attempt));
    await this.#signing;
  }

  /** Calls `recover` unless Cairn shows that it has nothing to do. `recover` returns whether it has finished its chores. */
  async recoverIfNeeded(recover: () => Promise<boolean>): Promise<void> {
    const asleep = this.#asleep;
    // After a failure, the next recovery looks: a process may have found Cairn down, too.
    this.#asleep = undefined;
    const sign = await this.#readSign();
    if (asleep !== undefined && asleep.sign === sign && Date.now() < asleep.untilMs && !(await this.#mayBeOverdue())) {
      this.#asleep = asleep;
      return;
    }
    // Rows for a missing or full queue stay.
    const isDone = (await recover()) && (await this.#source.outbox.status()).waiting === 0;
    if (isDone && sign !== undefined) this.#asleep = { sign, untilMs: Date.now() + WAKE_EVERY_MS };
  }

  /** Others may see the name, so it doesn't show the database's id. */
  #path(): string {
    const digest = createHash("sha256").update(`rows ${this.#source.identity.id}`).digest("hex");
    return `/sessions/${ROWS_SESSION_PREFIX}${digest.slice(0, DATABASE_ID_DIGITS)}`;
  }

  #isCovered(): boolean {
    return Date.now() < this.#covered.untilMs && this.#covered.id === this.#source.identity.id;
  }

  async #sign(options: Limits): Promise<void> {
    if (this.#isCovered()) return;
    const covered = { id: this.#source.identity.id, untilMs: Date.now() + COVERS_MS };
    const body = { timeoutSeconds: SESSION_SECONDS };
    await this.#source.coordinator.connection.call("PUT", this.#path(), { ...options, body });
    this.#covered = covered;
  }

  /** Undefined while rows may still be committed under the newest sign. */
  async #readSign(): Promise<string | undefined> {
    const { connection, background } = this.#source.coordinator;
    const path = this.#path();
    const session = await ifExists(connection.call<Session>("GET", path, { signal: background.signal }));
    return session?.state === "attached" ? undefined : `${path} ${session?.epoch}`;
  }

  /**
   * Whether any database has a branch to recover. Not by prefix: only the database knows its present id. A limited token may list only
   * the branches of its database, so it must ask the database each time.
   */
  async #mayBeOverdue(): Promise<boolean> {
    try {
      if (!this.#mayListAll) return true;
      const { branches } = await listInDoubt(this.#source.coordinator, "");
      return branches.some(({ ageMs }) => ageMs > RECOVERED_AFTER_MS);
    } catch (error) {
      if (!isCode(error, "forbidden")) throw error;
      // Each refusal raises an alert.
      this.#mayListAll = false;
      return true;
    }
  }
}
