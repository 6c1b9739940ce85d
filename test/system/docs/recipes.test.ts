// tags: nightly
/** Runs the excerpts of the guides to jobs, inside the program that they leave out. */
import { expect, it } from "vitest";
import { blocks, page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { runProgram } from "./programs.ts";

const postgres = usePostgres("fsync=on");

const excerpt = (guide: string, text: string): string =>
  blocks(page(`docs/guides/${guide}.md`))
    .map(({ lines }) => lines.join("\n"))
    .find((code) => code.includes(text)) ?? expect.unreachable(`${guide}.md has no example with ${text}`);

/** Returns what the program has printed. */
async function run(code: string): Promise<string> {
  const program = `
    import { AsyncLocalStorage } from "node:async_hooks";
    import { setTimeout as sleep } from "node:timers/promises";
    import { openCairn } from "cairn-server";
    import { reportProgress } from "cairn-server/client";
    import pg from "pg";
    const pool = new pg.Pool();
    const { cairn, db } = await openCairn(pool);
    async function printBodies(queue, count) {
      for await (const job of queue.deliveries()) {
        console.log(job.body);
        await job.accept();
        if (--count === 0) return;
      }
    }
    ${code}
    await cairn.stop();
    await pool.end();`;
  const { stdout, stderr } = await runProgram(program, postgres.env);
  expect(stderr).toBe("");
  return stdout;
}

it("the payment of an invoice cancels its reminder", async () => {
  const printed = await run(`
    const reminders = await cairn.queue("reminders").declare();
    await pool.query("create table invoices (id int, paid boolean)");
    ${excerpt("timers", "tx.cancelTimer")}
    console.log(await reminders.timer("invoice:17"), (await pool.query("table invoices")).rows);`);
  expect(printed).toBe("undefined [ { id: 17, paid: true } ]\n");
});

it("a debounced job has the latest data", async () => {
  const printed = await run(`
    const previews = await cairn.queue("previews").declare();
    for (const text of ["H", "Hel", "Hello"]) ${excerpt("timers", "previews.schedule")}
    await printBodies(previews, 1);
    console.log((await previews.counts()).available);`);
  expect(printed).toBe("{ text: 'Hello' }\n0\n");
});

it("the runs of an interval are due at different multiples of it", async () => {
  const printed = await run(`
    const [polls, finished] = [await cairn.queue("polls").declare(), Promise.withResolvers()];
    let runs = 0;
    function pollInbox({ dueMs }) {
      console.log(String(dueMs));
      if (++runs === 3) finished.resolve();
    }
    ${excerpt("timers", "pollInbox")}
    await finished.promise;`);
  expect([...new Set(printed.split("\n", 3))].map((ms) => Number(ms) % 1_500)).toEqual([0, 0, 0]);
});

it("the jobs of a group run in order", async () => {
  const printed = await run(`
    const steps = await cairn.queue("steps").declare();
    ${excerpt("keys-and-groups", "group:")}
    await printBodies(steps, 3);`);
  expect(printed).toBe("place\npay\nship\n");
});

it("the most urgent job goes first", async () => {
  const printed = await run(`
    ${excerpt("tenants", "priority: 9")}
    await printBodies(mails, 3);`);
  expect(printed).toBe("password reset\nreceipt\nnewsletter\n");
});

it("a long report shows its progress, and stops when it is cancelled", async () => {
  const printed = await run(`
    const reports = await cairn.queue("reports").declare();
    const renderPage = (page, options) => sleep(100, undefined, options);
    ${excerpt("results", "reportProgress")}
    await reports.send({ pages: 5000 }, { key: "report:7" });
    while ((await reports.job("report:7"))?.progress === undefined) await sleep(500);
    console.log(await reports.cancelJob("report:7"), await reports.outcome("report:7", { waitSeconds: 60 }));`);
  expect(printed).toBe("cancelled { state: 'failed', cancelled: true, reason: 'it was cancelled' }\n");
});

it("the code that a handler calls knows its job", async () => {
  const printed = await run(`
    const accounts = await cairn.queue("accounts").declare();
    const exportAccount = (body) => console.log(currentJob.getStore(), body);
    ${excerpt("history", "AsyncLocalStorage")}
    await accounts.send("ada", { messageId: "export-1", key: "account:7" });
    await accounts.outcome("account:7", { waitSeconds: 30 });`);
  expect(printed).toBe("{ queue: 'accounts', messageId: 'export-1', attempt: 1 } ada\n");
});
