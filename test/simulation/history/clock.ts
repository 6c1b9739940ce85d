/**
 * Loaded into the service's process first (`NODE_OPTIONS=--import`). It shifts the clock by the milliseconds in a file, which
 * it reads before each request, and ten times a second for the jobs. The product does not know about it.
 */
import { subscribe } from "node:diagnostics_channel";
import { readFileSync } from "node:fs";

const file = process.env.TEST_CLOCK_FILE;
if (file !== undefined) {
  const trueNow = Date.now;
  let offMs = 0;
  const read = (): void => {
    offMs = Number(readFileSync(file, "utf8"));
  };
  read();
  subscribe("http.server.request.start", read);
  setInterval(read, 100).unref();
  Date.now = () => trueNow() + offMs;
}
