/**
 * A proxy between an application and its database, which shows each statement to the test before the server gets it. The test can
 * then stall that connection in either direction, or reset it. A stall loses nothing: all bytes, and a close, follow when it ends.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { CANCEL, newProtocol, type Request } from "./protocol.ts";

export type Wire = Awaited<ReturnType<typeof startWire>>;

export async function startWire(to: number) {
  const wire = {
    port: 0,
    links: new Set<Link>(),
    /** As RDS Proxy does, it drops cancel requests, and the client can tell that it is there. Otherwise the connection looks direct. */
    isPooler: false,
    onStatement: (_text: string, _link: Link): void => {},
    /** Counts all that passes. */
    events: 0,
    cut(): void {
      for (const link of wire.links) link.cut();
    },
    close(): void {
      server.close();
      wire.cut();
    },
  };
  const server = createServer({ noDelay: true, allowHalfOpen: true }, (near) => {
    new Link(near, connect({ port: to, host: "127.0.0.1", noDelay: true }), wire);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  wire.port = (server.address() as AddressInfo).port;
  return wire;
}

interface Owner {
  readonly links: Set<Link>;
  readonly isPooler: boolean;
  onStatement(text: string, link: Link): void;
  events: number;
}

/** One connection. It belongs to the wire's `links` until the server has closed it. */
export class Link {
  /** What the server has said last. */
  isInTransaction = false;
  lastStatement = "";
  readonly #near: Socket;
  readonly #far: Socket;
  readonly #wire: Owner;
  readonly #protocol = newProtocol();
  readonly #toServer = new Gate();
  readonly #toClient = new Gate();
  #unanswered = 0;
  #isClosing = false;
  #resetsAtAnswer = false;

  constructor(near: Socket, far: Socket, wire: Owner) {
    this.#near = near;
    this.#far = far;
    this.#wire = wire;
    wire.links.add(this);
    wire.events++;
    near.on("data", (chunk: Buffer) => {
      far.cork();
      for (const request of this.#protocol.requestsIn(chunk)) this.#forward(request);
      far.uncork();
    });
    for (const event of ["end", "error"]) near.on(event, () => this.#closeAtServer());
    far.on("data", (chunk: Buffer) => this.#answer(chunk)).on("error", () => {});
    far.on("close", () => {
      wire.links.delete(this);
      wire.events++;
      this.#toClient.pass(() => near.end());
    });
  }

  /** The server has done all that the client has asked for. */
  get isAtRest(): boolean {
    return this.#unanswered === 0 && !this.#isClosing;
  }

  /** Returns a function that ends the stall. */
  stall(what: "request" | "answer"): () => void {
    return (what === "request" ? this.#toServer : this.#toClient).close();
  }

  /** The statement never arrives. */
  reset(): void {
    this.#near.resetAndDestroy();
    this.#closeAtServer();
  }

  /** The statement runs, and its answer never arrives. */
  resetAtAnswer(): void {
    this.#resetsAtAnswer = true;
  }

  cut(): void {
    this.#near.destroy();
    this.#far.destroy();
  }

  #forward({ bytes, text, getsAnswer, pauses }: Request): void {
    this.#wire.events++;
    if (text === CANCEL && this.#wire.isPooler) this.#closeAtServer();
    if (text !== undefined && !this.#isClosing) {
      this.#wire.onStatement(text, this);
      this.lastStatement = text.replaceAll(/\s+/g, " ").slice(0, 80);
    }
    if (this.#isClosing) return;
    if (getsAnswer) this.#unanswered++;
    if (pauses) this.isInTransaction = true;
    this.#toServer.pass(() => this.#far.write(bytes));
  }

  #answer(chunk: Buffer): void {
    this.#wire.events++;
    for (const { isInTransaction } of this.#protocol.answersIn(chunk)) {
      this.#unanswered--;
      this.isInTransaction = isInTransaction ?? this.isInTransaction;
    }
    if (this.#resetsAtAnswer && !this.#near.destroyed) this.reset();
    if (this.#near.destroyed) return;
    // The client compares its own address with the one that the server sees.
    const [seen, own] = [`127.0.0.1 ${this.#far.localPort}`, `127.0.0.1 ${this.#near.remotePort}`];
    if (!this.#wire.isPooler && seen.length === own.length && chunk.includes(seen))
      chunk.write(own, chunk.indexOf(seen));
    this.#toClient.pass(() => this.#near.write(chunk));
  }

  #closeAtServer(): void {
    this.#wire.events++;
    this.#isClosing = true;
    this.#toServer.pass(() => this.#far.end());
  }
}

/** Holds back what goes in one direction, and keeps its order. */
class Gate {
  readonly #stalls = new Set<object>();
  readonly #held: (() => unknown)[] = [];

  pass(action: () => unknown): void {
    if (this.#stalls.size > 0) this.#held.push(action);
    else action();
  }

  close(): () => void {
    const open = (): void => {
      this.#stalls.delete(open);
      if (this.#stalls.size === 0) for (const action of this.#held.splice(0)) action();
    };
    this.#stalls.add(open);
    return open;
  }
}
