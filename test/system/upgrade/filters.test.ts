// tags: nightly
/** Filters with the service of version 0.4, which has none, and with that of version 0.5, which has no titles. */
import { join } from "node:path";
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { callCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "../disk/rig.ts";
import { useRelease } from "./release-code.ts";

it("version 0.4 is refused before anything is deleted, and each version handles the dead letters of the other", async () => {
  const [dataDir, root] = [newFolder(), useRelease("a50f4b1d")];
  const older = await serviceOn(dataDir, { root });
  await older.c.declare("failed");
  await older.c.declare("mails", { deadLetterQueue: "failed" });
  await older.c.enqueue("mails", [{ body: "tea" }, { body: "coffee" }]);
  await older.c.reject(idsOf(await take(older.c, "mails", 2)), "mailbox 7 is full");

  const failed = new Cairn({ url: older.baseUrl }).queue("failed");
  const where = { text: "tea", error: "mailbox … is full" };
  for (const call of [
    () => failed.purge({ where }),
    () => failed.redrive({ where }),
    () => failed.summary(where),
    () => failed.messages({ where }).next(),
    () => failed.chart(),
  ]) {
    await expect(call()).rejects.toThrow("upgrade it to version 0.5");
  }
  const cairn = (line: string): ReturnType<typeof callCairn> => callCairn([...line.split(" "), "--url", older.baseUrl]);
  for (const line of ["purge failed --text=tea", "messages failed --text=tea", "failures", "runs mails"]) {
    expect(await cairn(line)).toMatchObject({ code: 1, err: expect.stringContaining("upgrade it to version 0.5") });
  }
  expect((await cairn("queue mails")).out).toContain("2 failed messages in failed");
  await older.stop();

  const newer = await serviceOn(dataDir);
  expect(await new Cairn({ url: newer.baseUrl }).queue("failed").redrive({ where })).toEqual({ redriven: 1, left: 0 });
  await newer.c.reject(idsOf(await take(newer.c, "mails", 1)));
  await newer.stop();

  const { c } = await serviceOn(dataDir, { root });
  await c.redrive("failed");
  expect(await take(c, "mails", 2)).toMatchObject([{ body: "coffee" }, { body: "tea" }]);
});

it("version 0.5 finds nothing for a title, and its client can act on one", async () => {
  const [dataDir, root] = [newFolder(), useRelease("517399ba")];
  // A file that today's version has created would have a level that the release refuses.
  await (await serviceOn(dataDir, { root })).stop();
  const released: { Cairn: typeof Cairn } = await import(join(root, "client/src/index.ts"));
  const newer = await serviceOn(dataDir);
  await newer.c.declare("failed");
  await newer.c.declare("mails", { deadLetterQueue: "failed" });
  const headers = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01" };
  for (const reason of ["import failed", "import failed\ncaused by no stock", "import failed\ncaused by no price"]) {
    await newer.c.enqueue("mails", [{ body: "", headers }]);
    await newer.c.reject(idsOf(await take(newer.c, "mails", 1)), reason);
  }
  const ofOlderClient = new released.Cairn({ url: newer.baseUrl }).queue("failed");
  const titles = (await ofOlderClient.summary()).groups.map(({ error }) => error);
  expect(titles).toEqual(["import failed  (no cause)", "import failed  ← no stock", "import failed  ← no price"]);
  expect(await ofOlderClient.purge({ where: { error: "import failed  ← no price" } })).toBe(1);
  await newer.stop();

  const cairn = new Cairn({ url: (await serviceOn(dataDir, { root })).baseUrl });
  for (const error of titles) expect(await cairn.queue("failed").purge({ where: { error } })).toBe(0);
  expect((await cairn.queue("failed").summary()).groups).toMatchObject([{ error: "import failed", count: 2 }]);
  expect(await Array.fromAsync(cairn.queue("mails").runs())).toHaveLength(3);
});
