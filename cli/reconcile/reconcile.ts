/**
 * `cairn reconcile` repeats the branches that the databases have committed, and that a restored store lacks. While it runs, the store is
 * held, so no job moves, and groups keep their order. Each step reads only the store and the logs, so the command can be killed and repeated.
 * `docs/internals/adr/0048-reconciling-a-restored-store.md` has the reasons for the design.
 */
import { parseDatabaseUrl } from "../../local/database-url.ts";
import { oneLine } from "../../local/start-failure.ts";
import { newestChangeOf, reopenSnapshot } from "../../shared/broker/restore/after-snapshot.ts";
import { loadRestore } from "../../shared/broker/restore/backup-time.ts";
import { endHold, loadHold, planHold } from "../../shared/broker/restore/hold.ts";
import { estimateBackup, type Hold, REACH_HOURS } from "../../shared/domain/restore.ts";
import { storeKey } from "../../shared/records/keys.ts";
import { readStore } from "../../shared/records/store.ts";
import { withoutDatabaseIds } from "../../shared/telemetry/database-ids.ts";
import { Failure, misuse } from "../failure.ts";
import { print } from "../output.ts";
import type { PlaceWanted } from "../store/place.ts";
import { openLedger } from "./ledger.ts";
import { type OpenedLog, openLogs } from "./logs.ts";
import { takePlace } from "./new-store.ts";
import { repair } from "./repair.ts";
import { Replay } from "./replay.ts";
import { Report } from "./report.ts";
import { hasNewestCommits } from "./start.ts";
import { type OpenedStore, withStore } from "./store.ts";
import { survey } from "./survey.ts";

export interface ReconcileOptions extends PlaceWanted {
  readonly from?: readonly string[];
  /** In ms since 1970. */
  readonly since?: number;
  readonly lost?: readonly string[];
  readonly dryRun?: true;
  readonly acceptLosses?: true;
}

export async function reconcile(options: ReconcileOptions): Promise<void> {
  const { from = [], since, dryRun = false, acceptLosses = false } = options;
  const urls = from.map((url) => parseDatabaseUrl(url, ["postgres", "mysql"], (rule) => misuse(`--from must ${rule}`)));
  await withStore(options, since !== undefined && !dryRun, async (opened) => {
    const { store, inside } = opened;
    const ledger = openLedger();
    const closers: (() => Promise<void>)[] = [];
    try {
      const logs: (readonly OpenedLog[])[] = [];
      const open = async (): Promise<typeof logs> => {
        for (const url of urls.slice(logs.length)) logs.push(await openLogs(url, closers));
        return logs;
      };
      // First, so that the store stays held whatever fails.
      const found = await holdOf(opened, options, open);
      if (found === undefined) return;
      await open();
      const { storeIds, hold } = await takePlace(store, found, logs.flat(), options);
      const report = new Report();
      if (urls.length === 0) report.problem("No database is given: add --from URL for each.");
      for (const [i, { shown }] of urls.entries()) {
        if (logs[i]?.some(({ ids }) => ids.some(({ storeId }) => storeIds.includes(storeId)))) continue;
        report.problem(`${shown} has no tables of Cairn that know this store: check the URL, and its user's rights.`);
      }
      const replay = new Replay(opened, ledger, opened.hasSnapshots ? undefined : hold.sinceMs);
      const beside = inside && {
        place: inside.place,
        logs: await openLogs(parseDatabaseUrl(inside.url, ["postgres"], misuse), closers),
      };
      const run = { store, hold, givenMs: since, storeIds, beside, ledger, report, replay };
      const inDoubt = await survey(run, logs.flat());
      const mayGoOn = !report.show("read", "lost", "inDoubt", "handled", "open") || acceptLosses;
      report.showRepeats();
      const why = hold.sinceMs === 0 ? "This store is new" : "No database had committed with this store";
      if (hold.isNew) print(`${why}, so it gets only the open jobs of the last ${REACH_HOURS} hours.\n`);
      if (dryRun) print("This was a dry run, which has changed nothing.\n");
      else if (mayGoOn && (await repair(run, inDoubt, acceptLosses))) {
        // Within the hold, so that a failure makes the operator repeat the command.
        await opened.table?.letExpire();
        await endHold(store, Date.now(), report.hasLosses);
        print("The store is reconciled, and no longer held. Start the service.\n");
        return print(
          logs
            .flat()
            .map((log) => outboxAdvice(log, storeIds))
            .join(""),
        );
      } else
        print(
          "The store stays held. Correct what you can, and run the command again. For the rest, add --accept-losses.\n",
        );
      if (!dryRun || !mayGoOn) process.exitCode = 2;
    } catch (error) {
      if (error instanceof Failure) throw error;
      throw new Failure([`${withoutDatabaseIds(oneLine(error))}. Correct that, and run this command again`]);
    } finally {
      await Promise.allSettled(closers.map((close) => close()));
      ledger.close();
    }
  });
}

/** An outbox that has moved to a store which is now gone, too, hands nothing over until it moves back. The first id is this store's. */
const outboxAdvice = ({ shown, outboxStore = "" }: OpenedLog, [own, ...gone]: readonly string[]): string =>
  outboxStore !== own && gone.includes(outboxStore)
    ? `The outbox of ${shown} still belongs to a lost store. So then run \`cairn database resume --url SERVICE\` and \`cairn relay resolve send --all\` for it, and restart its programs.\n`
    : "";

/** Holds a store that was restored by other means. Undefined if it is reconciled already. */
async function holdOf(
  { store, hasSnapshots }: OpenedStore,
  { from = [], since, dryRun }: ReconcileOptions,
  logs: () => Promise<readonly (readonly OpenedLog[])[]>,
): Promise<Hold | undefined> {
  const { configuration, storeId } = readStore(await store.read(storeKey));
  if (configuration !== null) {
    throw new Failure([
      "this store is in a cluster, whose replicas would miss the repair: run `cairn store repair` first",
    ]);
  }
  const hold = await loadHold(store);
  if (hold !== undefined && !hold.isNoticed) return hold;
  if (hold !== undefined && !hasSnapshots) {
    throw new Failure([
      "this table has gone back, and may have only parts of its last transactions: run `cairn store repair` first",
    ]);
  }
  if (hold === undefined && since === undefined) {
    if (from.length === 0)
      throw new Failure(["this store is not held. If it was restored, add --from URL for each database"]);
    const { isReconciled, restoredAtMs } = (await loadRestore(store)) ?? {};
    // A later backup of a reconciled store says so, too.
    if (
      isReconciled &&
      restoredAtMs &&
      (await hasNewestCommits(store, storeId ?? "", (await logs()).flat(), restoredAtMs))
    ) {
      print(
        `The store is already reconciled, after its restore at ${new Date(restoredAtMs).toISOString()}. Start the service.\n`,
      );
      return undefined;
    }
  }
  if (!dryRun) return (await reopenSnapshot(store, Date.now(), true)).hold as Hold;
  const { backupAtMs } = estimateBackup(await loadRestore(store), await newestChangeOf(store));
  return planHold(store, backupAtMs, Date.now(), true);
}
