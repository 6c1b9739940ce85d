/** Fills a queue, drains it, and prints its own status. It loads only the client, so that the memory is the client's. */
import { readFileSync } from "node:fs";
import { Cairn } from "../../client/src/index.ts";

const [url = "", messages, body = ""] = process.argv.slice(2);
const queue = new Cairn({ url }).queue("backlog");
await queue.declare();
let backlog = 0;
while (backlog < Number(messages)) backlog += (await queue.sendAll(Array(500).fill({ body: JSON.parse(body) }))).length;
const consumer = queue.consumeBatch(
  ({ length }) => {
    backlog -= length;
    if (backlog === 0) void consumer.stop();
  },
  { batchSize: 500 },
);
await consumer.done;
console.log(readFileSync("/proc/self/status", "utf8"));
