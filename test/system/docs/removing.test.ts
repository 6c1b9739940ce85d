// tags: nightly
import { expect, it, onTestFinished, vi } from "vitest";
import { openCairn } from "../../../local/index.ts";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";

const postgres = usePostgres("fsync=on");

const codeOf = (heading: string): string =>
  blocks(section(page("docs/operations/removing.md"), heading))[0]?.lines.join("\n") ?? expect.unreachable(heading);

it("the steps of removing.md rename a queue, and delete the old one only when nothing would be lost", async () => {
  const { cairn } = await openCairn(postgres.pool);
  onTestFinished(() => cairn.stop());
  const log = vi.fn();
  const run = (heading: string): Promise<void> =>
    new Function("cairn", "console", `return (async () => { ${codeOf(heading)} })()`)(cairn, { log });
  const mails = await cairn.queue("mails").declare();
  await mails.send("failed");
  for await (const mail of mails.deliveries()) {
    await mail.reject("no address");
    break;
  }
  await mails.send("waiting", { key: "one" });
  const { sequence = "" } = await mails.send("delayed", { delaySeconds: 3_600 });
  await mails.schedule("reminder", "timer", { inSeconds: 3_600 });

  await run("Rename a queue");
  await expect(run("Retire a queue")).rejects.toThrow("not empty");
  await mails.runNow([sequence]);
  await mails.retryJobs();
  await run("Rename a queue");
  await expect(run("Retire a queue")).rejects.toThrow("it has timers");
  await mails.cancelTimer("reminder");
  await run("Retire a queue");

  expect(log.mock.calls.map(([left]) => left)).toEqual([1, 0]);
  expect(await Array.fromAsync(cairn.queues())).toMatchObject([{ name: "emails", depth: 3 }, { depth: 0 }]);
  expect(await cairn.queue("emails").job("one")).toMatchObject({ body: "waiting" });
  await expect(mails.send("late")).rejects.toMatchObject({ code: "not-found" });
});

it("the statement of removing.md leaves nothing of Cairn in the database", async () => {
  await (await openCairn(postgres.pool)).cairn.stop();
  await postgres.pool.query(codeOf("Uninstall Cairn"));

  // PostgreSQL's own objects have lower ids.
  for (const catalogue of ["pg_namespace", "pg_class", "pg_proc", "pg_type", "pg_extension"]) {
    expect((await postgres.pool.query(`select * from ${catalogue} where oid >= 16384`)).rows).toEqual([]);
  }
});
