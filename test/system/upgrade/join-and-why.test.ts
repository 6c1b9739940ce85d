// tags: nightly
/** Today's client and command, with the service of version 0.4.0. */
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { newQueue, take } from "../../support/steps/moves.ts";
import { callCairn } from "../cli/cairn.ts";
import { newFolder, serviceOn } from "../disk/rig.ts";
import { useRelease } from "./release-code.ts";

it("the old service is named as the cause, and today's joins the job that it has started", async () => {
  const dataDir = newFolder();
  const older = await serviceOn(dataDir, { root: useRelease("a50f4b1d") });
  const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: older.baseUrl });
  const name = await newQueue(older.c);
  const join = (url: string) => new Cairn({ url }).queue(name).sendOrJoin(2, { key: "k" });
  await older.c.enqueue(name, [{ body: "1", key: "k", messageId: "first" }]);
  await take(older.c, name, 1, 3_600);

  await expect(join(older.baseUrl)).rejects.toThrow("too old to join a running job: upgrade it to version 0.5");
  for (const args of [
    ["why", name, "0"],
    ["cancel", name, "k"],
    ["send", name, "2", "--message-key=k", "--join"],
  ]) {
    expect(await cairn(...args)).toMatchObject({ code: 1, err: expect.stringContaining("upgrade it to version 0.5") });
  }
  // Its leases have no start.
  expect((await cairn("queue", name)).out).toContain("1 message leased by consumers\n");
  expect(await cairn("verify", "--timeout=10m")).toMatchObject({
    code: 0,
    out: expect.stringMatching(/the feature join.*the feature commit-and-acquire/s),
  });
  await older.stop();

  expect(await join((await serviceOn(dataDir)).baseUrl)).toMatchObject({ messageId: "first", duplicate: true });
});
