// tags: nightly needs-chromium nightly-on-dynamodb
/** What the page Store says after a restore. Each test goes through `cairn console --url`. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { backUp } from "../../../cli/backup/backup.ts";
import { startConsole } from "../../../cli/console/console.ts";
import { Cairn } from "../../../client/src/index.ts";
import { reopenSnapshot } from "../../../shared/broker/restore/after-snapshot.ts";
import { changeHold, endHold } from "../../../shared/broker/restore/hold.ts";
import { repair } from "../../../shared/broker/restore/repair.ts";
import { newQueue } from "../../support/steps/moves.ts";
import { newFolder, serviceOn } from "../disk/rig.ts";
import { card, inspect, open, page, see, useBrowser } from "./page.ts";
import { emptyService, isRepeat, type TestService } from "./service.ts";

useBrowser();

const useWithLog = (url: string): Promise<unknown> =>
  new Cairn({ url }).connection.call("PUT", "/sessions/db-0123456789abcdef", {
    body: {},
    headers: { "cairn-redo-log": "on" },
  });

/** Readies the store as `cairn store repair` does on DynamoDB, and `cairn restore` elsewhere. */
const restore = ({ store }: TestService): Promise<unknown> =>
  process.env.TABLE ? repair({ store: store(), now: Date.now }) : reopenSnapshot(store(), Date.now());

const shown = (): Promise<string> => page.locator("main").innerText();

it("says that a repair is due, then that it is done, and that another is due when the store has gone back", async () => {
  const service = await emptyService();
  await newQueue(service.c, ["tea"]);
  await useWithLog(service.url);
  await restore(service);
  await open(service.link, "store");
  await see(/This store is held: it was restored.*The later transactions wait for cairn reconcile/s);
  await inspect("held-store");

  await endHold(service.store(), Date.now());
  await see("cairn reconcile has repeated the later transactions");
  expect(await shown()).not.toContain("is held");

  await changeHold(service.store(), { sinceMs: 1_000, unsureUntilMs: 0, isNew: false, isNoticed: true }, Date.now());
  await see(/it has gone back.*run cairn reconcile/s);
  expect(await shown()).not.toMatch(/repeated|lost/);
});

it("says what is lost if no database keeps a log", async () => {
  const service = await emptyService();
  await restore(service);
  await open(service.link, "store");
  await see("Jobs that were sent later are lost");
  expect(await shown()).not.toContain("reconcile");
});

it.skipIf(isRepeat)("says that a repair is due after a backup was copied back by hand", async () => {
  const [data, copied] = [newFolder(), newFolder()];
  await useWithLog((await serviceOn(data)).baseUrl);
  await backUp(join(copied, "cairn.sqlite"), { data }, false);
  const served = await startConsole({ url: (await serviceOn(copied)).baseUrl, port: 0 });
  onTestFinished(() => served.close());

  await open(served.baseUrl, "store");
  await see("This store is held: it was restored");
  expect(await card("Restored from a backup").innerText()).toMatch(/^(?!.*lost).*wait for cairn reconcile/s);
});
