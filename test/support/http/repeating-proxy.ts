import { once } from "node:events";
import { createServer, type IncomingMessage, request } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { onTestFinished } from "vitest";

export interface RepeatingProxy {
  readonly url: string;
  /** The method and the path of each request that was sent twice. */
  readonly repeated: readonly string[];
  /** Sends those requests once more, as a service does that was frozen while it had them. */
  repeatLate(): Promise<void>;
}

/** HTTP lets anyone repeat these methods. */
export const isRepeatable = (method: string | undefined): boolean => /^(GET|PUT|DELETE)$/.test(method ?? "");

/** A reverse proxy that sends each GET, PUT and DELETE twice, and passes on the second answer. It runs until the test ends. */
export async function startRepeatingProxy(target: string): Promise<RepeatingProxy> {
  const repeated: string[] = [];
  const repetitions: (() => Promise<unknown>)[] = [];
  const pass = async (incoming: IncomingMessage): Promise<IncomingMessage> => {
    const { method, url, headers } = incoming;
    const body = await buffer(incoming);
    const send = async (): Promise<IncomingMessage> =>
      (await once(request(target + url, { method, headers, agent: false }).end(body), "response"))[0];
    if (isRepeatable(method)) {
      await send().then(buffer);
      repeated.push(`${method} ${url}`);
      repetitions.push(() => send().then(buffer));
    }
    return send();
  };
  const server = createServer((incoming, response) =>
    pass(incoming).then(
      (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      () => response.destroy(),
    ),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    repeated,
    async repeatLate() {
      for (const repeat of repetitions) await repeat();
    },
  };
}
