/**
 * Recognizes the requests with which a client handles a failure, so that the network can aim a second fault at them. By chance alone,
 * they would seldom meet one.
 */
import { isPart } from "../../client/support/crowd.ts";
import type { Response } from "../../support/http/fetch.ts";

/**
 * In the runs about second faults, one in `oneIn` is struck. Those that `mayHaveOtherCause`, such as an error of the application,
 * count only shortly after a fault of their process.
 */
export const remedies = {
  "a repeated call": { oneIn: 2, mayHaveOtherCause: false },
  "a call that is repeated again": { oneIn: 2, mayHaveOtherCause: false },
  "the look-up of a part": { oneIn: 3, mayHaveOtherCause: false },
  "the look-up of a commit record": { oneIn: 3, mayHaveOtherCause: false },
  "the look-up of an ORM's transaction": { oneIn: 1.25, mayHaveOtherCause: true },
  "a ROLLBACK": { oneIn: 6, mayHaveOtherCause: true },
  "the rollback of a branch": { oneIn: 1.5, mayHaveOtherCause: true },
  "the recovery of another process's branch": { oneIn: 1.5, mayHaveOtherCause: false },
} as const;

export type Remedy = keyof typeof remedies;

/** `request`: the bytes of the driver. */
export const remedyIn = (request: string): Remedy | undefined => {
  if (/^Q.{4}rollback;?\0/is.test(request)) return "a ROLLBACK";
  if (/(txid|pg_xact)_status/.test(request)) return "the look-up of an ORM's transaction";
  return /insert into .*'aborted'|select outcome/s.test(request) ? "the look-up of a commit record" : undefined;
};

export interface Call {
  readonly who: string;
  readonly method: string;
  readonly path: string;
  readonly body: string;
}

/** Remembers how the calls of all processes have ended. */
export class CallRemedies {
  /** By call: how often in a row it has had no result. */
  readonly #failures = new Map<string, number>();
  /** By process: the last list of branches in doubt that it has got. */
  readonly #listed = new Map<string, string>();

  /** `ownerOf` returns the process that has prepared a branch. */
  remedyOf(call: Call, ownerOf: (xid: string) => string | undefined): Remedy | undefined {
    const failures = this.#failures.get(JSON.stringify(call)) ?? 0;
    if (failures > 0) return failures === 1 ? "a repeated call" : "a call that is repeated again";
    const [, xid = "", verb] = /^\/dtx\/(.+)\/(\w+)$/.exec(call.path) ?? [];
    if (verb === undefined) return undefined;
    if (verb === "prepare") return isPart(xid) ? "the look-up of a part" : undefined;
    if (ownerOf(xid) !== call.who && this.#listed.get(call.who)?.includes(xid))
      return "the recovery of another process's branch";
    return verb === "rollback" ? "the rollback of a branch" : undefined;
  }

  /** `response` is undefined if the connection has broken. */
  async noteEnd(call: Call, response: Response | undefined): Promise<void> {
    const key = JSON.stringify(call);
    if (response === undefined || response.status >= 500) this.#failures.set(key, (this.#failures.get(key) ?? 0) + 1);
    else this.#failures.delete(key);
    if (response !== undefined && call.method === "GET" && call.path === "/dtx")
      this.#listed.set(call.who, await response.text());
  }
}
