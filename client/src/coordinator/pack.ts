// Not the global ones, which the tests of an application may have stopped.
import { clearTimeout, setTimeout } from "node:timers";
import type { Connection } from "../http/connection.ts";
import { nextTurn } from "../waiting.ts";
import { bodyOf, callBranch, type Work } from "./branch.ts";

/** How long the committed parts of a pack wait for the next decision. */
const LINGER_MS = 10;

/**
 * Small branches, its parts, that Cairn stores as one. Each part has its own gtrid, commit record and outcome. Cairn turns a pack
 * into ordinary branches at the first call for a part, so only this class knows of packs, and recovery does not.
 */
export class Pack {
  readonly #connection: Connection;
  readonly #stopping: AbortSignal;
  readonly #gtrid: string;
  readonly #works: readonly Work[];
  readonly #committed = new Set<string>();
  readonly #rolledBack = new Set<string>();
  readonly #unwanted = new AbortController();
  /** Until it is clear whether the parts end together. */
  #isOpen = true;
  #timer: NodeJS.Timeout | undefined;
  #resolve: (isCommitted: boolean | Promise<boolean>) => void = () => {};
  readonly #isCommitted = new Promise<boolean>((resolve) => {
    this.#resolve = resolve;
  });

  /** `firstGtrid` is the one that the first part would have alone. */
  constructor(connection: Connection, stopping: AbortSignal, firstGtrid: string, works: readonly Work[]) {
    this.#connection = connection;
    this.#stopping = stopping;
    this.#gtrid = firstGtrid + hexByte(works.length);
    this.#works = works;
  }

  gtridOfPart(number: number): string {
    return this.#gtrid + hexByte(number);
  }

  /** Repeats the call as a single prepare would, while any part waits for it. */
  prepare(): Promise<void> {
    const works = this.#works;
    const body = {
      ...bodyOf({ accepted: works.flatMap(({ accepted }) => accepted), sent: works.flatMap(({ sent }) => sent) }),
      parts: works.map(({ accepted, sent }) => [accepted.length, sent.map(({ target }) => Object(target).queue)]),
    };
    return callBranch(this.#connection, this.#gtrid, "prepare", body, { signal: this.#unwanted.signal });
  }

  /** Call when the database has committed a part. Returns whether Cairn has committed the pack. If not, the part needs its own call. */
  commit(gtrid: string): Promise<boolean> {
    if (!this.#isOpen) return this.#isCommitted;
    const { size } = this.#committed.add(gtrid);
    clearTimeout(this.#timer);
    if (size === this.#works.length) this.#close(this.#commitWhole());
    else this.#timer = setTimeout(() => this.#closeIfStill(size), LINGER_MS);
    return this.#isCommitted;
  }

  /** Call when a part is rolled back. Each part then needs its own call. */
  rollBack(gtrid: string): void {
    this.#close(false);
    if (this.#rolledBack.add(gtrid).size === this.#works.length) this.#unwanted.abort();
  }

  /** Only a first attempt: the call of a part succeeds whether or not this one has arrived. */
  #commitWhole(): Promise<boolean> {
    const options = { signal: this.#stopping, retryForMs: 0 };
    return callBranch(this.#connection, this.#gtrid, "commit", undefined, options).then(
      () => true,
      () => false,
    );
  }

  /** In a busy process, a timer runs before the answers that have arrived in time are read. */
  async #closeIfStill(committed: number): Promise<void> {
    await nextTurn();
    if (this.#committed.size === committed) this.#close(false);
  }

  #close(isCommitted: boolean | Promise<boolean>): void {
    this.#isOpen = false;
    clearTimeout(this.#timer);
    this.#resolve(isCommitted);
  }
}

const hexByte = (n: number): string => n.toString(16).padStart(2, "0");
