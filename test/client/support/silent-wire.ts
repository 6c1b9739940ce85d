import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { onTestFinished } from "./side-by-side.ts";
import { byDialect } from "./sql/database.ts";

/** Matches the bytes of this statement. */
export const COMMIT = byDialect({ postgres: /(\0[^a-z]|; )commit;?\0/i, mysql: /[^a-z ]commit$/i });

interface Silence {
  /** The first request that matches gets no answer, and neither does any later one on its connection. */
  readonly at: RegExp;
  /** What the server sees. `gone`: its connection ends. `executed`: the request arrives. `nothing`: it waits for ever. */
  readonly server: "gone" | "executed" | "nothing";
}

/** A way to the database whose connections can go silent: the client is not told. */
export async function startSilentWire(to: number) {
  const sockets = new Set<Socket>();
  const wire = {
    port: 0,
    next: undefined as Silence | undefined,
    /** Each request from now on is lost. */
    isDown: false,
    /** Changes what the server sends to this client. */
    rewrite: undefined as ((answer: Buffer, client: Socket) => Buffer) | undefined,
    /** The silent connections that the client has not closed. */
    silent: new Set<Socket>(),
    /** Pools wait for their connections when they end. */
    cut() {
      for (const socket of sockets) socket.destroy();
    },
  };
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port: to, host: "127.0.0.1", noDelay: true });
    let isSilent = false;
    for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
    far
      .on("data", (chunk: Buffer) => isSilent || near.write(wire.rewrite?.(chunk, near) ?? chunk))
      .on("close", () => isSilent || near.end());
    near.on("close", () => (isSilent ? wire.silent.delete(near) : far.destroy()));
    near.on("data", (chunk) => {
      if (isSilent) return;
      const fault = wire.next?.at.test(chunk.toString("latin1")) ? wire.next.server : wire.isDown && "gone";
      if (!fault || fault === "executed") far.write(chunk);
      if (!fault) return;
      isSilent = true;
      wire.next = undefined;
      wire.silent.add(near);
      if (fault === "gone") far.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  wire.port = (server.address() as AddressInfo).port;
  return wire;
}
