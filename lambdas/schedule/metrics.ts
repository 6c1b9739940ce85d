import { findOpenCommands } from "../../shared/broker/async/open-commands.ts";
import { findBacklogs } from "../../shared/broker/queues/inspect/backlogs.ts";
import { loadRestore } from "../../shared/broker/restore/backup-time.ts";
import { listOutboxes, reportOutbox } from "../../shared/broker/sessions/outboxes.ts";
import { HELD_TEXTS, isRecentRestore } from "../../shared/domain/restore.ts";
import { scheduled } from "../../shared/edge/triggers.ts";
import { openCallToRead } from "../../shared/runtime/invocation.ts";
import { logProblem } from "../../shared/telemetry/log.ts";

/** Reports how many messages and commands wait, and for how long. */
export const handler = scheduled(openCallToRead, async (context) => {
  const { metrics } = context;
  if (metrics === undefined) return;
  const [backlogs, commands, restore, databases] = await Promise.all([
    findBacklogs(context),
    findOpenCommands(context),
    loadRestore(context.store),
    listOutboxes(context),
  ]);
  const { queues, oldestAgeSeconds, deadLetters, failingSubscriptions, pausedQueues, stuckQueues, isCutShort } =
    backlogs;
  metrics.report({ OldestMessageSeconds: oldestAgeSeconds, DeadLetters: deadLetters });
  metrics.report({ OpenCommands: commands.count, OldestCommandSeconds: commands.oldestAgeSeconds });
  if (failingSubscriptions > 0) metrics.report({ FailingSubscriptions: failingSubscriptions });
  if (stuckQueues > 0) metrics.report({ StuckQueues: stuckQueues });
  if (pausedQueues > 0) metrics.report({ PausedQueues: pausedQueues });
  // CloudWatch bills a metric for as long as it is reported.
  if (restore !== undefined && isRecentRestore(restore, context.now())) {
    metrics.report({ RestoredBackupTimestamp: restore.backupAtMs / 1_000 });
  }
  if (context.format.holdReason) {
    metrics.report({ HeldStore: 1 });
    logProblem(HELD_TEXTS[context.format.holdReason], {});
  }
  for (const outbox of databases.outboxes) reportOutbox(metrics, outbox);
  if (databases.next !== undefined) logProblem("the metrics lack outboxes, because there was no time to read all", {});
  for (const queue of queues.slice(0, metrics.mostQueues)) {
    metrics.report({ Depth: queue.depth, OldestMessageSeconds: queue.oldestAgeSeconds }, { Queue: queue.name });
  }
  if (isCutShort || commands.isCutShort) {
    const read = { queues: queues.length, commands: commands.count };
    logProblem("the metrics lack queues or commands, because there was no time to read all", read);
  }
});
