// tags: slow needs-python needs-pythons
/** Cairn as the backend of Django's Tasks framework. `django_tasks.py` has the tasks. */
import { describe, expect, it } from "vitest";
import { flavours } from "../../support/needs/mysql.ts";
import { isFull } from "../../support/suite/size.ts";
import { LONG, untilSaid, useDatabase } from "../cli/relay.ts";
import { newStage } from "./stage.ts";

const TASKS = { default: { BACKEND: "cairn.tasks.Backend", OPTIONS: { transaction: true, max_deliveries: 2 } } };
const env = { SETTINGS: JSON.stringify({ TASKS }) };
const WORKER = "import libraries, django.core.management as m; m.call_command('cairn_worker')";

describe.each(["postgres", ...(isFull ? flavours : [])] as const)("on %s", (kind) => {
  const newDatabase = useDatabase(kind);

  it("a task is enqueued with its transaction, and its rows and tasks commit once", async () => {
    const { cairn, start, rows } = await newStage(await newDatabase(), { library: "django" });
    const queue = await cairn.queue("default").declare({ priorities: 3, maxDeliveries: 2 });
    expect(await start(["-c", "import django_tasks; django_tasks.enqueue()"], env).ended).toBe(0);
    await queue.sendAll([{ body: "no task" }, { body: { task: "os.getcwd", args: [], kwargs: {} } }]);
    await expect.poll(() => queue.counts(), LONG).toMatchObject({ available: 7, delayed: 1 });

    const worker = start(["-c", WORKER], env);

    await expect.poll(() => queue.counts(), LONG).toMatchObject({ failed: 3 });
    for (const item of ["milk", "after coffee in attempt 2"]) await untilSaid(worker, `finished ${item}: SUCCESSFUL 0`);
    expect(await worker.kill("SIGTERM")).toBe(0);
    expect(await rows()).toEqual([
      "after coffee in attempt 2",
      "after tea in attempt 1",
      "coffee",
      "milk",
      "tea",
      "urgent",
    ]);
    expect(await queue.counts()).toMatchObject({ available: 0, delayed: 1 });
    expect(worker.output().match(/^finished .*/m)?.[0]).toBe("finished urgent: SUCCESSFUL 0");
    expect(worker.output().match(/^finished unicorn.*/gm)).toEqual(["finished unicorn: FAILED 1"]);
  });
});
