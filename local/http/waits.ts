/**
 * Lets a consumer that stops end its long poll. It can't just close the connection: the acquire may have leased a message at that
 * moment, or may not notice behind a proxy, and that message would use up a delivery. So the consumer names each acquire in the header
 * `Wait-Id`, and sends the same header to `POST /waits/end`. The acquire then answers at once, with the messages that it has leased,
 * if any, and the consumer releases them.
 *
 * Nothing is kept after an acquire has ended. A call that comes before its acquire, or reaches another process, answers `ended: 0`,
 * and the consumer repeats it.
 */
import type { HttpEvent } from "../../shared/edge/http/parsing.ts";
import { problemOf } from "../../shared/edge/http/problem.ts";
import type { Handler } from "../handlers.ts";
import { WITHOUT_TABLE } from "./reply.ts";

/** The running acquires of one process that have a `Wait-Id`. */
export class Waits {
  /** With their ids. The attempts of a repeated call have the same one. */
  readonly #running = new Map<AbortController, string>();

  /** The handler of `endWaitRoute`. */
  readonly end: Handler = (event) => {
    const id = idOf(event);
    if (id === undefined) {
      const detail = "the header Wait-Id is missing: send the one of the acquire that should end";
      const problem = problemOf({ refusal: "invalid-argument", detail });
      return { ...problem, headers: { ...problem.headers, ...WITHOUT_TABLE } };
    }
    const found = [...this.#running].filter(([, its]) => its === id);
    for (const [ending] of found) ending.abort();
    const headers = { "content-type": "application/json", ...WITHOUT_TABLE };
    return { statusCode: 200, headers, body: JSON.stringify({ ended: found.length }) };
  };

  /** Wraps the handler of acquires, so that `end` finds them. */
  endable(acquire: Handler): Handler {
    return async (event, context) => {
      const id = idOf(event);
      if (id === undefined) return acquire(event, context);
      const ending = new AbortController();
      this.#running.set(ending, id);
      try {
        return await acquire(event, { ...context, endOfWait: ending.signal });
      } finally {
        this.#running.delete(ending);
      }
    };
  }
}

const idOf = (event: unknown): string | undefined => (event as HttpEvent).headers["wait-id"] || undefined;
