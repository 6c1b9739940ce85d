/** A callback that the client doesn't await may be an async function. Its rejection must not end the process. */
import { runInNewContext } from "node:vm";
import { expect, it, onTestFinished, vi } from "vitest";
import { Background } from "../../client/src/coordinator/background.ts";
import { Cairn } from "../../client/src/index.ts";
import { useInlineService } from "./support/inline-service.ts";

const service = useInlineService();
const failure = new Error("the log is down");
/** Under Jest, a promise may come from another realm. */
const rejecting = () => runInNewContext("Promise.reject(failure)", { failure });

const watchConsole = () => {
  const print = vi.spyOn(console, "error").mockImplementation(() => {});
  onTestFinished(() => print.mockRestore());
  return () => print.mock.calls.flat();
};

it.for(["onError", "retryDelaySeconds", "maxDeliveries"])("a consumer prints the rejection of %s", async (name) => {
  const printed = watchConsole();
  const queue = new Cairn({ url: service.baseUrl }).queue(name);
  await queue.declare();
  await queue.send("coffee");
  await using _ = queue.consume(() => Promise.reject(new Error("no milk")), { [name]: rejecting });
  await expect.poll(printed).toContainEqual(failure);
});

it("so does a loop of deliveries, which continues", async () => {
  const printed = watchConsole();
  const cairn = new Cairn({ url: service.baseUrl });
  const queue = cairn.queue("loop");
  await queue.declare();
  const messages = ["{", "7"].map((body) => ({ body, contentType: "application/json" }));
  await cairn.connection.call("POST", "/queues/loop/messages", { body: { messages } });
  for await (const delivery of queue.deliveries({ onError: rejecting })) {
    await delivery.accept();
    break;
  }
  expect(printed()).toContainEqual(failure);
});

it("so does a database's background work", async () => {
  const printed = watchConsole();
  await new Background({ onError: rejecting }).run(() => Promise.reject(new Error("no milk")));
  await expect.poll(printed).toEqual([failure]);
});

it("a waitUntil that rejects is reported, and no longer trusted", async () => {
  const errors: unknown[] = [];
  const background = new Background({ waitUntil: rejecting, onError: (error) => errors.push(error) });
  await background.run(async () => {});
  await expect.poll(() => errors).toMatchObject([{ cause: failure }]);
  expect(background.outlivesResponse).toBe(false);
});
