/** A purge without a body deletes all messages. So the mount must notice if the application has read a body and kept it elsewhere. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { embedCairn } from "../../../local/index.ts";

const ADVICE = "mount the console before the middleware that reads it";
const PURGE = "/queues/orders/purge";
const post = { method: "POST", headers: { "content-type": "application/json" } };

/** A queue with two messages, and the body of a purge that deletes only the first. */
async function setUp() {
  const log: string[] = [];
  const cairn = await embedCairn({ execProtocol() {}, closed: false }, { log: (line) => log.push(line) });
  onTestFinished(() => cairn.stop());
  const queue = cairn.queue("orders");
  await queue.declare();
  for (const body of ["tea", "milk"]) await queue.send(body);
  const [first] = await Array.fromAsync(queue.messages());
  const handler = cairn.console<{ headers: object }>("/", { authorize: () => true });
  return { log, queue, handler, body: JSON.stringify({ sequences: [first?.sequence] }) };
}

it.each([undefined, {}])(
  "Node's request fails if a middleware has taken its body and left %j, and works if it had none",
  async (left) => {
    const { log, queue, handler, body } = await setUp();
    const server = createServer((request, response) =>
      text(request).then(() => handler(Object.assign(request, { body: left }), response)),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${PURGE}`;
    const purge = async (init: RequestInit) => [
      (await fetch(url, { ...post, ...init })).status,
      (await queue.stats()).available,
    ];

    expect(await purge({ body })).toEqual([500, 2]);
    expect(await purge({ body: new Blob([body]).stream(), duplex: "half" })).toEqual([500, 2]);
    expect(log.join()).toContain(ADVICE);
    expect(await purge({})).toEqual([200, 0]);
  },
);

it("the web's Request fails if its body was read, or if it is a copy without the body", async () => {
  const { queue, handler, body } = await setUp();
  const url = `http://shop.invalid${PURGE}`;
  const read = new Request(url, { ...post, body });
  await Array.fromAsync(read.body ?? []);
  const copy = new Request(url, { ...post, headers: { "content-length": String(body.length) } });
  const drained = [{ "content-length": String(body.length) }, { "transfer-encoding": "chunked" }].map(
    (sent) => new Request(url, { ...post, headers: { ...post.headers, ...sent }, body: "" }),
  );

  for (const request of [read, copy, ...drained]) await expect(handler(request)).rejects.toThrow(ADVICE);
  expect(await queue.stats()).toMatchObject({ available: 2 });
});
