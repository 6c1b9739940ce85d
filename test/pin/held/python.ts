/** What the release's Python package stores: the jobs of functions, a cron, and a worker's record in the redo log. */
import { runFunctions } from "../../system/upgrade/python-functions.ts";
import { declare, type Stage, until, type Work } from "../stage.ts";
import { inPublic } from "../work/clients.ts";

export const pythonBeforeBackup: Work = async (stage) => {
  await run(stage, "send", "before the backup");
  await declare(stage.c, { functions: {} });
  await relay(stage);
  await run(stage, "work", "1");
  await run(stage, "send", "in the backup");
  await relay(stage);
};

/** The first job is handled, the second is lost with the store, and the third waits in the outbox. */
export const pythonAfterBackup: Work = async (stage) => {
  await run(stage, "work", "1");
  await run(stage, "send", "lost");
  await relay(stage);
  await run(stage, "send", "in the outbox");
};

const run = ({ code, url, urls }: Stage, ...args: readonly string[]): Promise<unknown> =>
  runFunctions({ sources: code.python, url, database: urls.postgres }, ...args);

async function relay({ c, code, url, postgres }: Stage): Promise<void> {
  await using db = await code.postgres.withPostgres(new code.client.Cairn({ url }), postgres, {
    ...inPublic,
    outbox: true,
  });
  await db.flush();
  await until("the hand-over has ended", async () => (await c.recover()).length === 0);
}
