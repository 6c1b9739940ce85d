import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { StartFailure } from "../start-failure.ts";
import { drain, readBody } from "./body.ts";
import { docsPage } from "./docs-page.ts";
import { type Gateway, type GatewayOptions, openGateway, replyTo } from "./gateway.ts";
import { problemReply, type Reply, send } from "./reply.ts";
import { foreignPage } from "./web-pages.ts";

export interface ServeOptions extends GatewayOptions {
  /** Default: 0, any free port. */
  readonly port?: number;
}

/** `close` stops listening, waits up to 3 s for running calls, and then closes all connections. */
export interface HttpApi {
  readonly baseUrl: string;
  readonly port: number;
  close(): Promise<void>;
}

/** The limit of API Gateway. */
const maxBodyBytes = 10 * 1024 * 1024;
const shutdownTimeoutMs = 3_000;

/**
 * Serves the routes on 127.0.0.1 like an HTTP API with payload format 2.0. The handlers run in this process. Throws
 * `StartFailure` if a handler is missing or the port is in use.
 */
export async function serve(options: ServeOptions): Promise<HttpApi> {
  const gateway = await openGateway(options);
  // Longer than the minute for which many clients keep a connection.
  const server = createServer({ keepAliveTimeout: 65_000 }, (request, response) => {
    void answer(gateway, request, response, server);
  });
  server.on("clientError", refuseUnreadable);
  const port = await listen(server, options.port ?? 0);
  return { port, baseUrl: `http://127.0.0.1:${port}`, close: () => close(server) };
}

async function answer(
  gateway: Gateway,
  request: IncomingMessage,
  response: ServerResponse,
  server: Server,
): Promise<void> {
  response.on("error", () => {});
  const requestId = randomUUID();
  let reply: Reply;
  try {
    const refused = foreignPage(request.headers);
    if (refused !== undefined) reply = problemReply({ refusal: "forbidden", detail: refused });
    else if (request.method === "GET" && request.url === "/docs") reply = await docsReply();
    else if (request.method === "GET" && request.url === "/" && isBrowser(request)) reply = toDocs;
    else reply = await replyTo(gateway, request, () => readBody(request, maxBodyBytes), requestId);
  } catch {
    // The client closed the connection while it was sending.
    response.destroy();
    return;
  }
  if (!request.complete || !server.listening) response.setHeader("connection", "close");
  response.setHeader("apigw-requestid", requestId);
  send(response, reply);
  await drain(request, shutdownTimeoutMs);
  response.end();
}

/** Programs get the same 404 as from API Gateway. */
const isBrowser = ({ headers }: IncomingMessage): boolean => headers.accept?.includes("text/html") === true;

const toDocs: Reply = { status: 302, headers: { location: "/docs" }, body: Buffer.alloc(0) };

/** Only the local service has this page. */
async function docsReply(): Promise<Reply> {
  const document = await readFile(new URL("../../docs/openapi.json", import.meta.url), "utf8");
  return {
    status: 200,
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'",
    },
    body: Buffer.from(docsPage(JSON.parse(document))),
  };
}

async function listen(server: Server, port: number): Promise<number> {
  try {
    await once(server.listen(port, "127.0.0.1"), "listening");
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "EADDRINUSE") throw new StartFailure(`port ${port} is in use: set PORT to another one`);
    throw new StartFailure(`cannot listen on port ${port}: ${message}`);
  }
  return (server.address() as AddressInfo).port;
}

async function close(server: Server): Promise<void> {
  const timer = setTimeout(() => server.closeAllConnections(), shutdownTimeoutMs);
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
