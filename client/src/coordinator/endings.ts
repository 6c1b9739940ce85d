/**
 * The second phase: tells Cairn what the database has decided. Nothing can undo that decision, so a branch stays here until Cairn has
 * ended it. If a call fails, the next recovery of this process repeats it.
 *
 * A message gets its position in its queue at the commit. So branches that share a group end in the order in which they were added,
 * however long an earlier one takes. All others end side by side.
 */
import { CairnError, ifExists, orOnOlderService } from "../errors.ts";
import type { Connection } from "../http/connection.ts";
import type { Redelivery } from "../message.ts";
import { xidOf } from "../xid-format.ts";
import type { Background } from "./background.ts";
import { callBranch } from "./branch.ts";
import type { Pack } from "./pack.ts";
import { SharedCalls } from "./shared-calls.ts";

export type Decision = "commit" | "rollback";

export interface Ending {
  /** Called again after it has failed. */
  decide(): Promise<Decision> | Decision;
  /** The groups of the branch's messages. */
  readonly groups?: readonly string[];
  readonly redelivery?: Redelivery | undefined;
  /** The pack in which the branch was prepared. */
  readonly pack?: Pack | undefined;
  readonly retryForMs?: number;
  /** The branch may have ended so long ago that Cairn doesn't remember it. */
  readonly mayBeOld?: true;
}

interface Unfinished extends Ending {
  /** The branches that must end first. */
  readonly after: readonly string[];
  attempt?: Promise<void> | undefined;
}

export class Endings {
  readonly #connection: Connection;
  readonly #background: Background;
  readonly #commits: SharedCalls;
  readonly #onEnded: (gtrid: string) => Promise<void>;
  readonly #unfinished = new Map<string, Unfinished>();
  readonly #lastOfGroup = new Map<string, string>();

  constructor(connection: Connection, background: Background, onEnded: (gtrid: string) => Promise<void>) {
    this.#onEnded = onEnded;
    this.#connection = connection;
    this.#background = background;
    this.#commits = new SharedCalls(connection, "commit", background.signal);
  }

  /** Rejects if the branch has not ended. It is then tried again before a later one of its groups, and by `retry`. */
  end(gtrid: string, ending: Ending): Promise<void> {
    this.add(gtrid, ending);
    return this.finish(gtrid);
  }

  /** Like `end`, without a first attempt. */
  add(gtrid: string, ending: Ending): void {
    const known = this.#unfinished.get(gtrid);
    // This caller may know the decision that the first one still had to ask for.
    if (known !== undefined) Object.assign(known, ending);
    else {
      const { groups = [] } = ending;
      this.#unfinished.set(gtrid, { ...ending, after: groups.flatMap((group) => this.#lastOfGroup.get(group) ?? []) });
      for (const group of groups) this.#lastOfGroup.set(group, gtrid);
    }
  }

  /** Tries again to end the branches whose attempts have failed. */
  async retry(): Promise<void> {
    for (const [gtrid, { attempt }] of [...this.#unfinished]) if (attempt === undefined) await this.finish(gtrid);
  }

  isEnding(gtrid: string): boolean {
    return this.#unfinished.get(gtrid)?.attempt !== undefined;
  }

  /** Waits for the end of a branch, if this process has begun to end it. */
  async finish(gtrid: string): Promise<void> {
    const ending = this.#unfinished.get(gtrid);
    if (ending === undefined) return;
    ending.attempt ??= this.#attempt(gtrid, ending).finally(() => {
      ending.attempt = undefined;
    });
    await ending.attempt;
  }

  async #attempt(
    gtrid: string,
    { decide, after, groups = [], redelivery, pack, retryForMs, mayBeOld }: Unfinished,
  ): Promise<void> {
    const verb = await decide();
    for (const earlier of after) await this.finish(earlier);
    const options = { signal: this.#background.signal, ...(retryForMs !== undefined && { retryForMs }) };
    const call = async (body?: object): Promise<void> => {
      if (verb === "rollback") {
        pack?.rollBack(gtrid);
        await callBranch(this.#connection, gtrid, verb, body, options);
      } else if (!(await pack?.commit(gtrid)))
        await this.#commits.call(gtrid, undefined, { ...options, isAlone: retryForMs === 0 });
    };
    // Each older service knows fewer fields.
    const rollBack = ({ reason, ...rest }: Redelivery): Promise<void> =>
      orOnOlderService(call({ ...rest, reason }), () => (reason === undefined ? call() : rollBack(rest)));
    try {
      const ending = verb === "rollback" && redelivery ? rollBack(redelivery) : call();
      // The prepare of a branch that is rolled back may never have arrived.
      const isMissing = (await ifExists(ending.then(() => true))) === undefined && verb === "commit" && !mayBeOld;
      if (isMissing && !(await this.#wasCommitted(gtrid))) this.#background.report(notFound(gtrid));
      else await this.#onEnded(gtrid).catch((error) => this.#background.report(error));
    } catch (error) {
      if (!(error instanceof CairnError) || error.code !== "other-outcome") throw error;
      // An operator has decided otherwise, which no further attempt can change.
      this.#background.report(error);
    }
    this.#unfinished.delete(gtrid);
    for (const group of groups) if (this.#lastOfGroup.get(group) === gtrid) this.#lastOfGroup.delete(group);
  }

  /** A commit doesn't find a branch that an operator has committed, once that is forgotten. */
  async #wasCommitted(gtrid: string): Promise<boolean> {
    const options = { signal: this.#background.signal, retryForMs: 0 };
    const getting = this.#connection.call<{ readonly state: string }>("GET", `/dtx/${xidOf(gtrid)}`, options);
    return (await getting.catch(() => undefined))?.state === "committed";
  }
}

const notFound = (gtrid: string): CairnError =>
  new CairnError({
    code: "not-found",
    status: 404,
    detail:
      `the database has committed transaction ${gtrid}, but Cairn doesn't have its branch, so its messages may be lost: ` +
      "check whether Cairn's data was restored or replaced, and send them again",
  });
