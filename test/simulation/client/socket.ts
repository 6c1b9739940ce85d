import { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { withErrorForCommit } from "../../support/commit-answer.ts";
import { requestOf } from "./backend.ts";
import type { Session } from "./database.ts";
import type { Host, Network } from "./network.ts";
import { remedyIn } from "./remedies.ts";

type Link = Pick<Network, "trip" | "errorOfCommit">;

const ROLLBACK = requestOf("rollback");

/** The message Parse for a COMMIT, which the client prepares once, and then sends by name behind a transaction's last statements. */
const PARSE_COMMIT = /P\0\0\0.(\w+)\0commit\0/s;
const PARSE_UNNAMED_ROLLBACK = "P\0\0\0\x10\0rollback\0\0\0";

/** The socket of the real driver `pg`. All that it writes in one turn is one request, to which PostgreSQL gives one answer. */
export class SimulatedSocket extends Duplex {
  /** The virtual server reports the same, so the client finds no pooler between them. */
  readonly localAddress = "127.0.0.1";
  readonly localPort = 1;
  readonly #host: Host;
  readonly #network: Link;
  readonly #session: Session;
  readonly #unsent: Buffer[] = [];
  #isTravelling = false;
  #hasHungUp = false;
  /** Then the network decides when the server learns of it. */
  #isBroken = false;
  #nameOfCommit: string | undefined;

  constructor(host: Host, network: Link, session: Session) {
    super();
    this.#host = host;
    this.#network = network;
    this.#session = session;
    void session.timedOut.then(() => sleep(1)).then(() => this.#reset());
    void host.crashed.then(() => this.#hangUp());
  }

  setNoDelay(): void {}
  ref(): void {}
  unref(): void {}
  override _read(): void {}

  connect(): void {
    setTimeout(() => this.emit("connect"), 1);
  }

  override _write(chunk: Buffer, _: BufferEncoding, done: () => void): void {
    if (this.#unsent.push(chunk) === 1) setTimeout(() => this.#exchange(), 1);
    done();
  }

  override _final(): void {
    this.destroy();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#hangUp();
    done(error);
  }

  async #exchange(): Promise<void> {
    const request = Buffer.concat(this.#unsent.splice(0));
    if (this.destroyed) return;
    const text = request.toString("latin1");
    const statement = text.includes("'last step'") ? "a statement of a last step" : "a statement";
    const withRollback = this.#withRollbackForCommit(text);
    const kind = withRollback === undefined ? statement : "a COMMIT";
    const send = async (): Promise<Buffer | undefined> => {
      const error = withRollback && this.#network.errorOfCommit(this.#host);
      const answer = await this.#session.send(withRollback && error?.commits === false ? withRollback : request);
      this.#isTravelling = false;
      if (this.#hasHungUp) this.#hangUp();
      return (error && answer && withErrorForCommit(answer, error.code)) ?? answer;
    };
    this.#isTravelling = true;
    const answer = await this.#network.trip(this.#host, kind, send, {
      hangUp: this.#session.close,
      remedy: remedyIn(text),
    });
    this.#isBroken = answer === undefined;
    if (this.#isBroken) this.#reset();
    else if (!this.destroyed) this.push(answer);
  }

  /** Undefined if the request has no COMMIT. */
  #withRollbackForCommit(request: string): Buffer | undefined {
    if (/^Q.{4}(.*; )?commit\b/is.test(request)) return ROLLBACK;
    this.#nameOfCommit ??= PARSE_COMMIT.exec(request)?.[1];
    const name = this.#nameOfCommit;
    const bind = name === undefined ? null : new RegExp(`B\\0\\0\\0(.)\\0${name}\\0`, "s").exec(request);
    if (name === undefined || bind === null) return undefined;
    const length = String.fromCharCode(String(bind[1]).charCodeAt(0) - name.length);
    const changed = request.replace(bind[0], () => `${PARSE_UNNAMED_ROLLBACK}B\0\0\0${length}\0\0`);
    return Buffer.from(changed, "latin1");
  }

  /** The server learns of it after the request that is on its way. */
  #hangUp(): void {
    if (this.#isBroken) return;
    this.#hasHungUp = true;
    if (!this.#isTravelling) void this.#session.close();
  }

  #reset(): void {
    this.destroy(Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET" }));
  }
}
