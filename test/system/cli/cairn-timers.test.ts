// tags: nightly
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { useService } from "../../support/service.ts";
import { callCairn } from "./cairn.ts";

const service = useService();
const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: service.baseUrl });

async function queueAndConnection(name: string) {
  const client = new Cairn({ url: service.baseUrl });
  await client.queue(name).declare();
  return { queue: client.queue(name), connection: client.connection };
}

it("sets a body unchanged, lists by pages, and shows users' text without its control characters", async () => {
  const { queue } = await queueAndConnection("mails");
  const body = '{"id":12345678901234567890}';
  const day = `${new Date().getFullYear() + 2}-01-31`;
  const set = await cairn("timer", "set", "mails", "a", body, `--at=${day}T09:00:00+01:00`, "--group=g", "--json");
  expect(JSON.parse(set.out)).toEqual({ key: "a", dueAt: `${day}T08:00:00.000Z` });
  await queue.schedule("b", "\u001b[2Jgone", { inSeconds: 600, contentType: "text/plain", group: "x\ny" });

  const listed = await cairn("timer", "list", "mails", "--limit=1", "--json");
  expect(JSON.parse(listed.out)).toMatchObject({ timers: [{ key: "a", message: { body, group: "g" } }], more: true });
  expect((await cairn("timer", "show", "mails", "b")).out).toMatch(/^group +x y\nbody +\[2Jgone\n/m);
  expect(JSON.parse((await cairn("timer", "cancel", "mails", "c", "--json")).out)).toEqual({
    key: "c",
    cancelled: false,
  });
});

it("takes the usual spellings of times, durations and schedules", async () => {
  const { queue } = await queueAndConnection("spelled");
  const set = (...args: string[]) => cairn("timer", "set", "spelled", "a", "1", ...args);
  for (const at of ["2030-01-31 10:00+01", "1896080400000"]) {
    expect((await set("--at", at)).out).toContain("2030-01-31T09:00:00.000Z");
  }
  expect(await set("--cron=@daily", "--time-zone=IST")).toMatchObject({
    code: 1,
    err: expect.stringContaining("Europe/"),
  });
  expect((await set("--cron=@daily", "--time-zone=Asia/Kolkata")).code).toBe(0);
  expect(await queue.timer("a")).toMatchObject({ cron: "0 0 * * *" });

  expect((await cairn("send", "spelled", "1", "--delay=-5m", "--ttl=2w")).code).toBe(0);
  expect(await queue.stats()).toMatchObject({ available: 1 });
  expect((await cairn("change", "spelled", "--set=leaseSeconds=5m", "--set=rateLimit=100/min")).out).toBe(
    'spelled: leaseSeconds is now 300\nspelled: rateLimit is now {"messages":100,"seconds":60}\n',
  );
});

it("takes keys of any characters, and shows their control characters as escapes", async () => {
  await queueAndConnection("keys");
  const [key, shown] = ["../é\u001b\u009b", '"../é\\u001b\\u{9b}"'];
  for (const args of [
    ["set", "keys", key, "1", "--in=1h"],
    ["list", "keys", "--prefix=../"],
    ["cancel", "keys", key],
  ]) {
    expect(await cairn("timer", ...args)).toMatchObject({ code: 0, out: expect.stringContaining(shown) });
  }
  expect(await cairn("timer", "show", "keys", key)).toMatchObject({ code: 1, err: expect.stringContaining(shown) });
});

it("refuses a wrong time or key with its cause", async () => {
  const { queue } = await queueAndConnection("wrong");
  for (const [cause, ...args] of [
    ["exactly one of --at, --in and --cron", "a", "1", "--in=1h", "--cron=* * * * *"],
    ["ambiguous, because it has no time zone", "a", "1", "--at=2099-01-31 09:00"],
    ["is not the key of a timer", "x".repeat(256), "1", "--in=1h"],
  ] as const) {
    expect(await cairn("timer", "set", "wrong", ...args)).toEqual({
      code: 1,
      out: "",
      err: expect.stringContaining(cause),
    });
  }
  expect(await Array.fromAsync(queue.timers())).toEqual([]);
});

it("shows which transaction holds a timer, and what its decision would do", async () => {
  const { queue, connection } = await queueAndConnection("held");
  await queue.schedule("a", 1, { inSeconds: 600 });
  await connection.call("POST", "/dtx/1.aa./prepare", {
    body: { timers: [{ queue: "held", key: "a", cancel: true }] },
  });

  expect((await cairn("timer", "show", "held", "a")).out).toMatch(/held by a transaction.*cairn.* in-doubt 1\.aa\./s);
  expect((await cairn("in-doubt", "1.aa.")).out).toMatch(/cancels 1 timer of held.*releases 1 timer of held/s);
});

it("says whether a cancelled cron will return", async () => {
  const { queue } = await queueAndConnection("crons");
  await queue.schedule("plain", 1, { cron: "@yearly" });
  await queue.schedule("kept", 1, { cron: "@yearly", headers: { "cairn-cron": "digest" } });

  expect((await cairn("timer", "cancel", "crons", "plain")).out).toContain(
    "is cancelled. It returns only if a program",
  );
  expect((await cairn("timer", "cancel", "crons", "kept")).out).toContain("is cancelled. It returns within a minute");
});
