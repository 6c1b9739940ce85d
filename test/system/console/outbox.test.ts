// tags: nightly needs-chromium
/** The console shows the rows that wait in the outbox beside its store. */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { startConsole } from "../../../cli/console/console.ts";
import { useApplications } from "../embedded/rig.ts";
import { addRows, runOnce } from "../embedded/waiting-rows.ts";
import { follow, inspect, open, page, see, useBrowser } from "./page.ts";

useBrowser();
const newApp = await useApplications();

type App = Awaited<ReturnType<typeof newApp>>;

/** Each returns the address before `/console`. Neither hands rows over. */
const consoles: Readonly<Record<string, (app: App) => Promise<string>>> = {
  async "cairn console --database"({ url }) {
    const served = await startConsole({ database: url, port: 0 });
    onTestFinished(() => served.close());
    return served.baseUrl;
  },
  async "an embedded Cairn"(app) {
    const server = createServer((await app.embed()).console("/admin", { authorize: (_: IncomingMessage) => true }));
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => server.close().closeAllConnections());
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}/admin`;
  },
};

it.each(Object.entries(consoles))("%s counts them, and calls only old ones a problem", async (_, start) => {
  const app = await newApp();
  await runOnce(app.pool);
  await addRows(app.pool, "queue jobs", 3, "1 s");
  await open(await start(app), "?old=3600");
  await see(/Outbox.*jobs\s+no problem\s+0\s+–\s+3\s/s);
  expect(await page.locator(".notice").count()).toBe(0);

  await addRows(app.pool, "queue jobs", 47, "150 min");
  await addRows(app.pool, "queue <b>`gone`</b>", 1, "2 h");
  await see(/up to 2 h: 50 for queue jobs, 1 for queue <b>`gone`<\/b>\. Start a worker or cairn relay/);
  await see(/jobs\s+50 jobs waiting in the outbox, the oldest for 2 h\s+0\s+–\s+50\s/);
  await inspect("outbox");
  await follow("jobs");
  await see(/Send a job.*50 jobs waiting in the outbox/s);
});
