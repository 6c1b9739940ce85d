import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { StartFailure } from "../start-failure.ts";
import { acceptFirst } from "./accepting.ts";
import { drain } from "./body.ts";
import { problemReply, type Reply, send } from "./reply.ts";
import { foreignPage } from "./web-pages.ts";

export interface Listening {
  /** Default: 0, any free port. */
  readonly port?: number | undefined;
  /** The address to listen on, as in a URL. Default: 127.0.0.1. */
  readonly host?: string;
  /** More names by which callers may know the service. */
  readonly allowHosts?: readonly string[];
  /** How long `close` waits for running calls. Default: 3 s. */
  readonly shutdownMs?: number;
}

export interface ServerOptions extends Listening {
  /** What the user sets if the port is in use. Default: PORT. */
  readonly portSetting?: string;
  /** For the Date header, with which clients compare the end of a lease. */
  readonly clock?: (() => number) | undefined;
}

/** `close` stops listening, waits for running calls, and then closes all connections. */
export interface HttpApi {
  readonly baseUrl: string;
  readonly port: number;
  close(): Promise<void>;
}

const shutdownTimeoutMs = 3_000;

/** New connections that can wait for a busy process. Each waiting call has its own, and beyond Node's 511 they would stall or be reset. */
const BACKLOG = 4_096;

/** A server that refuses the web pages of other origins. Throws `StartFailure` if the port is in use. */
export async function startServer(options: ServerOptions, respond: Site["respond"]): Promise<HttpApi> {
  const { host = "127.0.0.1", allowHosts = [], clock = Date.now, shutdownMs = shutdownTimeoutMs } = options;
  const site: Site = { respond, names: [host, ...allowHosts], clock };
  // Longer than the minute for which many clients keep a connection.
  const server = createServer({ keepAliveTimeout: 65_000 });
  const accepting = acceptFirst(server);
  server.on("request", async (request, response) => {
    await accepting();
    await answer(site, request, response, server);
  });
  server.on("clientError", refuseUnreadable);
  const port = await listen(server, host, options);
  return { port, baseUrl: `http://${host}:${port}`, close: () => close(server, shutdownMs) };
}

interface Site {
  readonly respond: (request: IncomingMessage, requestId: string) => Promise<Reply>;
  readonly names: readonly string[];
  readonly clock: () => number;
}

async function answer(site: Site, request: IncomingMessage, response: ServerResponse, server: Server): Promise<void> {
  response.on("error", () => {});
  const requestId = randomUUID();
  let reply: Reply;
  try {
    reply = await replyOf(site, request, requestId);
  } catch {
    // The client closed the connection while it was sending.
    response.destroy();
    return;
  }
  if (!request.complete || !server.listening) response.setHeader("connection", "close");
  response.setHeader("apigw-requestid", requestId);
  response.setHeader("date", new Date(site.clock()).toUTCString());
  // Also for the answers that no handler gives, and for those that `cairn proxy` and `cairn console` pass on.
  response.setHeader("cache-control", "no-store");
  send(response, reply);
  await drain(request, shutdownTimeoutMs);
  response.end();
}

async function replyOf({ respond, names }: Site, request: IncomingMessage, requestId: string): Promise<Reply> {
  const refused = foreignPage(request.headers, [...names, calledAddress(request.socket)]);
  if (refused !== undefined) return problemReply({ refusal: "forbidden", detail: refused });
  return respond(request, requestId);
}

/** As in a URL. A service that listens on all addresses learns each of them from a call. */
function calledAddress({ localAddress = "127.0.0.1" }: Socket): string {
  const address = localAddress.replace(/^::ffff:/, "");
  return address.includes(":") ? `[${address}]` : address;
}

async function listen(
  server: Server,
  host: string,
  { port = 0, portSetting = "PORT" }: ServerOptions,
): Promise<number> {
  try {
    await once(server.listen({ port, host: host.replace(/^\[|\]$/g, ""), backlog: BACKLOG }), "listening");
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "EADDRINUSE") throw new StartFailure(`port ${port} is in use: set ${portSetting} to another one`);
    throw new StartFailure(`cannot listen on ${host}:${port}: ${message}`);
  }
  return (server.address() as AddressInfo).port;
}

async function close(server: Server, withinMs: number): Promise<void> {
  const timer = setTimeout(() => server.closeAllConnections(), withinMs);
  await once(server.close(), "close");
  clearTimeout(timer);
}

/** Responds to data that is not an HTTP request, and to headers that are too long. */
function refuseUnreadable(error: NodeJS.ErrnoException, socket: Socket): void {
  if (error.code === "ECONNRESET" || !socket.writable) return;
  const tooLong = error.code === "HPE_HEADER_OVERFLOW";
  const { headers, body } = problemReply({
    refusal: "invalid-argument",
    detail: tooLong ? "the request's headers are too long" : "this is not an HTTP request",
  });
  const fields = Object.entries({ ...headers, "content-length": body.length, connection: "close" });
  const head = fields.map(([name, value]) => `${name}: ${value}\r\n`).join("");
  socket.end(`HTTP/1.1 400 Bad Request\r\n${head}\r\n${body.toString()}`);
}
