/**
 * Ends the statement of a connection that the client gives up.
 *
 * PostgreSQL notices a closed connection only when it answers. A statement that waits for a lock, as behind VACUUM FULL, would keep
 * its process, while the pool opens another connection for the next one, until the server has none left. So the client first sends
 * the protocol's cancel request. That needs no free connection, and a pooler passes it on, but only while the client is still connected.
 */
import { connect, type Socket } from "node:net";

/** A client of `pg`. Its native binding lacks most of these fields. */
interface Cancellable {
  readonly connection?: { readonly stream?: Socket };
  readonly readyForQuery?: boolean;
  readonly processID?: number;
  readonly secretKey?: number;
  readonly host?: string;
  readonly port?: number;
}

/** The way to the server may be silent. */
const CANCEL_MS = 3_000;
/** The protocol's code of a CancelRequest. */
const CANCEL_REQUEST = 80_877_102;

/** Calls `close` at once if no statement is running, and otherwise after cancelling it. The client gets no further answer. */
export const cancelAndThen = (given: unknown, close: () => void): void => {
  const { connection, readyForQuery, processID, secretKey, host = "", port } = given as Cancellable;
  const stream = connection?.stream;
  const isRunning = readyForQuery === false && typeof secretKey === "number" && stream?.destroyed === false;
  // The host's name may have other addresses, or lead to another server by now.
  const address = host.startsWith("/")
    ? { path: `${host}/.s.PGSQL.${port}` }
    : stream?.remotePort && { host: stream.remoteAddress, port: stream.remotePort };
  if (!isRunning || !address) {
    close();
    return;
  }
  // Otherwise an ORM would return the connection to its pool, and the cancel request could hit another caller's statement.
  stream.pause();
  const request = Buffer.alloc(16);
  for (const [at, value] of [request.length, CANCEL_REQUEST, Number(processID), secretKey].entries()) {
    request.writeInt32BE(value, 4 * at);
  }
  const socket = connect({ ...address, signal: AbortSignal.timeout(CANCEL_MS) });
  // The server closes this connection when it has acted.
  socket
    .on("error", () => {})
    .on("close", close)
    .resume()
    .write(request);
};
