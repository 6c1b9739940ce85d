/** A server that offers HTTP/2 over TLS, as API Gateway does, and whose connections a test can silence. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createSecureServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import type { AddressInfo, Socket } from "node:net";

export interface Http2Server {
  readonly port: number;
  /** Callers must trust it. */
  readonly certificate: string;
  /** The version of HTTP of each call so far. */
  readonly versions: readonly string[];
  /** No further call on the connection of this one is answered: each goes to `swallow` in place of the listener. */
  silence(request: Http2ServerRequest, swallow: (line: string) => void): void;
  close(): void;
}

/** Listens on 127.0.0.1. `name` is that of its certificate, as in `DNS:example.invalid`. */
export async function startHttp2Server(
  listener: (request: Http2ServerRequest, response: Http2ServerResponse) => unknown,
  name = "IP:127.0.0.1",
): Promise<Http2Server> {
  const { key, cert } = selfSigned(name);
  const versions: string[] = [];
  const sockets = new Set<Socket>();
  const silent = new WeakMap<object, (line: string) => void>();
  const server = createSecureServer({ key, cert, allowHTTP1: true }, (request, response) => {
    versions.push(request.httpVersion);
    const swallow = silent.get(connectionOf(request));
    if (swallow) swallow(`${request.method} ${request.url}`);
    else listener(request, response);
  });
  // It never closes an idle connection, which a busy or frozen caller might be about to use.
  Object.assign(server, { keepAliveTimeout: 0 });
  server.on("connection", (socket: Socket) => sockets.add(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    port: (server.address() as AddressInfo).port,
    certificate: cert,
    versions,
    silence: (request, swallow) => void silent.set(connectionOf(request), swallow),
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** A request of HTTP/1.1 has no stream. */
const connectionOf = (request: Http2ServerRequest): object => request.stream?.session ?? request.socket;

function selfSigned(name: string): { readonly key: string; readonly cert: string } {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=test -addext";
  const args = [...request.split(" "), `subjectAltName=${name}`];
  const both = execFileSync("openssl", args, { encoding: "utf8", stdio: "pipe" });
  const [key = "", cert = ""] = both.split(/(?=-----BEGIN CERTIFICATE)/);
  return { key, cert };
}
