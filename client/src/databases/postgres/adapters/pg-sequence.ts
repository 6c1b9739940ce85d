/**
 * `pg` 8 warns of a statement that comes while others run, and `pg` 9 will refuse it. The client's own statements come so: a mark must
 * take its place at once, and sends may be awaited together. So a connection's statements wait here, and reach `pg` one at a time.
 *
 * No statement may overtake one that waits, least of all a ROLLBACK. So while one waits, the sequence takes the place of the connection's
 * method `query`, and the application's statements wait behind it, as they would in `pg`.
 *
 * Only `pg` knows when a cursor or a stream has ended, so the statement behind one still waits there.
 */
import { sharedByCopies } from "../../../brand.ts";
import { callOf, fail } from "./pg-calls.ts";
import { fieldsOf, isMethod, type Method } from "./wrapping.ts";

interface Client {
  readonly query: Method;
  readonly pipeline: boolean;
}

const sequences = sharedByCopies("pg.sequences", new WeakMap<object, Sequence>());

/** The same for all users of a client of `pg`. */
export const sequenceOf = (client: object): Sequence => {
  const sequence = sequences.get(client) ?? new Sequence(client);
  sequences.set(client, sequence);
  return sequence;
};

class Sequence {
  readonly #client: Partial<Client>;
  #last: Promise<void> | undefined;
  /** The connection's own method, while the sequence has its place. */
  #replaced: { readonly query: Method | undefined; readonly isOwn: boolean } | undefined;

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

  /** Like `query`, for an object of the class `Query` of `pg`, whose end its callback shows. */
  submit<Result>(query: object): Promise<Result> {
    const send = (): Promise<Result> =>
      new Promise((resolve, reject) => {
        this.#send([query, (error: unknown, result: Result) => (error ? reject(error) : resolve(result))]);
      });
    return this.#inTurn(send);
  }

  #send(given: readonly unknown[]): unknown {
    return (this.#replaced ?? this.#client).query?.call(this.#client, ...given);
  }

  async #inTurn<R>(run: () => Promise<R>): Promise<R> {
    if (this.#last !== undefined) this.#takePlace();
    const running = this.#last?.then(run) ?? run();
    const end = (): void => {
      if (this.#last !== ended) return;
      this.#last = undefined;
      this.#leavePlace();
    };
    const ended = running.then(end, end);
    this.#last = ended;
    return await running;
  }

  #takePlace(): void {
    // The application may have put the original method back, as after a wrapper of its own.
    if (this.#replaced !== undefined && this.#client.query !== this.#replaced.query) return;
    this.#replaced = { query: this.#client.query, isOwn: Object.hasOwn(this.#client, "query") };
    Reflect.set(this.#client, "query", this.query);
  }

  #leavePlace(): void {
    // A wrapper that the application has added since then calls the sequence, which must not call that wrapper in turn.
    if (this.#replaced === undefined || this.#client.query !== this.query) return;
    if (this.#replaced.isOwn) Reflect.set(this.#client, "query", this.#replaced.query);
    else Reflect.deleteProperty(this.#client, "query");
    this.#replaced = undefined;
  }
}

/** `pg` reads a statement's object at once, so its caller may change it for the next. Libraries of templates use getters. */
const copyOf = (statement: unknown): unknown => {
  if (typeof statement !== "object" || statement === null) return statement;
  const { text, values, name } = fieldsOf<Record<string, unknown>>(statement);
  return { ...statement, text, values, name };
};
