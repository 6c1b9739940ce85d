/**
 * `pg` 8 warns of a statement that comes while others run, and `pg` 9 will refuse it. The client's own statements come so: a mark must
 * take its place at once, and sends may be awaited together. So a transaction's statements wait here, and reach `pg` one at a time.
 *
 * Only `pg` knows when a cursor or a stream has ended, so the statement behind one still waits there.
 */
import { callOf, fail } from "./pg-calls.ts";
import { fieldsOf, isMethod, type Method } from "./wrapping.ts";

interface Client {
  readonly query: Method;
  readonly pipeline: boolean;
}

export class Sequence {
  readonly #client: Partial<Client>;
  #last: Promise<void> | undefined;

  constructor(client: unknown) {
    this.#client = fieldsOf<Client>(client);
  }

  /** Resolves when the statements so far have ended. Undefined if they have. */
  get finished(): Promise<void> | undefined {
    return this.#last;
  }

  /** Like the method of `pg`. */
  readonly query: Method = (...given) => {
    if (this.#client.pipeline) return this.#send(given);
    const call = callOf(given);
    const { submittable, callback } = call;
    if (submittable !== undefined) {
      this.#inTurn(async () => void this.#send(given)).catch((error) => fail(call, error));
      return submittable;
    }
    const [first, values] = given;
    const statement = this.#last === undefined ? first : copyOf(first);
    if (callback === undefined) return this.#inTurn(async () => this.#send([statement, ...given.slice(1)]));
    const withCallback = (): Promise<void> =>
      new Promise((resolve) => {
        const answer: Method = (...results) => {
          resolve();
          callback(...results);
        };
        this.#send([statement, isMethod(values) ? undefined : values, answer]);
      });
    return void this.#inTurn(withCallback).catch(callback);
  };

  #send(given: readonly unknown[]): unknown {
    return this.#client.query?.(...given);
  }

  async #inTurn<R>(run: () => Promise<R>): Promise<R> {
    const running = this.#last?.then(run) ?? run();
    const end = (): void => {
      if (this.#last === ended) this.#last = undefined;
    };
    const ended = running.then(end, end);
    this.#last = ended;
    return await running;
  }
}

/** `pg` reads a statement's object at once, so its caller may change it for the next. Libraries of templates use getters. */
const copyOf = (statement: unknown): unknown => {
  if (typeof statement !== "object" || statement === null) return statement;
  const { text, values, name } = fieldsOf<Record<string, unknown>>(statement);
  return { ...statement, text, values, name };
};
