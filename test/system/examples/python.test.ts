// tags: nightly needs-python
/** The Django shop of examples/python/, with `cairn relay`. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { useService } from "../../support/service.ts";
import { gateTo, LONG, type Running, run, startRelay, untilSaid, useDatabase } from "../cli/relay.ts";

const example = join(import.meta.dirname, "../../../examples/python");

const consumerFaults = [
  "freeze after prepare",
  "kill before prepare",
  "kill after prepare",
  "kill before COMMIT",
  "kill after COMMIT",
  "kill after commit",
  "lose the answer of prepare",
  "lose COMMIT",
  "lose the answer of COMMIT",
  "lose the lease",
  "raise",
  "set_rollback",
  "end the transaction silently",
];

// Outside a full run, `python-module.test.ts` alone covers MariaDB.
describe.each(["postgres", ...flavours.slice(0, 1)] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);
  const service = useService();

  it("each committed order has one receipt, and no other has any, although producer, relay and consumer are killed", async () => {
    const database = await newDatabase();
    const gate = await gateTo(service.baseUrl);
    const env = { DATABASE_URL: database.url, CAIRN_URL: service.baseUrl, CAIRN_SCHEMA: "cairn" };
    const python = (...args: string[]) =>
      run("/usr/bin/python3", ["-B", ...args], { ...env, PYTHONPATH: example, PYTHONUNBUFFERED: "1" });
    const shop = (...args: string[]) => python(join(example, "shop.py"), ...args);
    const victim = (fault: string, role: string) => python(join(import.meta.dirname, "victim.py"), fault, role);
    const relay = () => startRelay({ ...env, CAIRN_URL: gate.url }, "--schema", "cairn", "--recover-seconds", "1");
    const column = async (text: string) => (await database.query(text)).map((row) => String(Object.values(row)[0]));
    const orders = new Cairn({ url: service.baseUrl }).queue("orders");
    await orders.declare();
    expect(await shop("setup").ended).toBe(0);

    // The relay dies before the database's commit, after it, and after the branch's.
    for (const [what, verb] of [
      ["answer", "prepare"],
      ["request", "commit"],
      ["answer", "commit"],
    ] as const) {
      const dying = relay();
      const swallowed = gate.swallow(what, new RegExp(`^POST /dtx/\\S+/${verb} `));
      await untilSaid(dying, "Cairn relays from");
      const ordering = shop("order", "tea", "unicorn", ...Array(5).fill("coffee"));
      await swallowed;
      await dying.kill();
      expect(await ordering.ended).toBe(0);
      expect(ordering.output()).toContain("tea: ordered\nunicorn: sold out\n");
    }

    let running = relay();
    for (const fault of ["kill before COMMIT", "kill after COMMIT"]) {
      expect(await victim(fault, "producer").ended).toBe("SIGKILL");
    }
    expect(await column("select item from shop_order where item like 'kill%'")).toEqual(["kill after COMMIT"]);

    const victims = new Map<string, Running>();
    for (const fault of consumerFaults) {
      victims.set(fault, victim(fault, "consumer"));
      await untilSaid(victims.get(fault) as Running, /^fault$/m);
    }

    // Each process dies at a random moment after it has begun to work.
    const killOften = async (times: number, start: () => Running, working: string) => {
      for (let i = 0; i < times; i++) {
        const program = start();
        await untilSaid(program, working);
        await sleep(Math.random() * 600);
        expect(await program.kill()).toBe("SIGKILL");
      }
    };
    let isKillingConsumers = true;
    const producing = (async () => {
      while (isKillingConsumers) await killOften(1, () => victim("none", "forever"), "ordered");
    })();
    const consuming = killOften(6, () => victim("none", "consumer"), "receipt").finally(() => {
      isKillingConsumers = false;
    });
    const relaying = killOften(3, relay, "Cairn relays from");
    await sleep(Math.random() * 1_000);
    await running.kill();
    await relaying;
    running = relay();
    await Promise.all([producing, consuming]);

    const consumer = shop("receipts");
    for (const [fault, { ended }] of victims) expect(await ended, fault).toBe(fault.startsWith("kill") ? "SIGKILL" : 0);
    expect(victims.get("freeze after prepare")?.output()).toContain("IntegrityError");
    expect(victims.get("lose the lease")?.output()).toContain("delivery-lost");
    const unfinished = async () => {
      const rows = await column("select id from cairn.cairn_outbox");
      const { branches } = (await (await fetch(`${service.baseUrl}/dtx`)).json()) as { branches: unknown[] };
      const { available, leased, held } = await orders.stats();
      return [rows, branches, available + leased + held];
    };
    await expect.poll(unfinished, LONG).toEqual([[], [], 0]);

    const committed = await column("select id from shop_order order by id");
    expect(committed.length).toBeGreaterThan(19);
    expect(await column("select order_id from shop_receipt order by order_id")).toEqual(committed);
    expect(await column("select id from shop_order where item = 'unicorn'")).toEqual([]);
    const nested = victim("consume in atomic", "consumer");
    expect(await Promise.all([consumer.kill("SIGTERM"), running.kill("SIGTERM"), nested.ended])).toEqual([0, 0, 1]);
    expect(nested.output()).toContain("call it outside atomic()");
  });
});
