import { CopyError } from "../../client/src/coordinator/identity.ts";
import { ONLY_LOOKS } from "../../client/src/databases/sql/options.ts";
import type { Relayed } from "../../local/relay/databases.ts";
import { explain, inCommands } from "../../local/relay/errors.ts";
import { OLD_SECONDS } from "../../shared/diagnosis/diagnosis.ts";
import { Failure } from "../failure.ts";
import { jsonOf, print } from "../output.ts";
import { textTable } from "../text-table.ts";
import { type Sides, STOP_MS, warn } from "./sides.ts";

/** Works while Cairn is down, and hands nothing over. */
export const showStatus = async (sides: Sides, asJson: boolean, oldSeconds?: number): Promise<void> =>
  printStatus(await open(sides), asJson, oldSeconds);

/** Without `ids`, takes all rows that are set aside. */
export const resolve = async (
  sides: Sides,
  action: "send" | "delete",
  ids: readonly string[] | undefined,
): Promise<void> => {
  const db = await open(sides);
  const count = await db.resolveSetAside(action, ids);
  print(`Rows ${action === "send" ? "returned to the waiting ones" : "deleted"}: ${count}\n`);
  await db.stop({ withinMs: STOP_MS });
  const missed = new Set(ids).size - count;
  if (missed > 0) throw new Failure([`no row is set aside for ${missed} of these ids: see \`cairn relay status\``]);
  await printStatus(db, false);
};

/** A recovery on a copy would make the original look like one. New tables in a mistyped schema would look like an empty outbox. */
export const open = (sides: Sides, onlyLooks = true): Promise<Relayed> =>
  sides.open({
    createTables: !onlyLooks,
    recoverEverySeconds: 0,
    [ONLY_LOOKS]: onlyLooks,
    onError: (error) => warn(explain(error)),
  });

export const printStatus = async (db: Relayed, asJson: boolean, oldSeconds = OLD_SECONDS): Promise<void> => {
  const status = await db.outbox();
  const kinds = status.setAside === 0 ? [] : await db.setAsideRows();
  const stopped = await db.checkIdentity().then(
    () => undefined,
    (error) => (error instanceof CopyError ? explain(error) : Promise.reject(error)),
  );
  const isOld = status.waiting > 0 && status.oldestAgeSeconds >= oldSeconds;
  if (isOld || status.setAside > 0 || stopped !== undefined) process.exitCode = 2;
  if (asJson) return print(jsonOf({ ...status, setAsideRows: kinds, stopped }));
  const age = status.waiting === 0 ? "" : `, the oldest for ${Math.round(status.oldestAgeSeconds)} s`;
  print(`Waiting: ${status.waiting}${age}. Set aside: ${status.setAside}.\n`);
  if (stopped !== undefined) print(`No row is handed over, because ${stopped}.\n`);
  else if (isOld) print("These rows are old. Start `cairn relay`, or read in its log why they wait.\n");
  if (kinds.length === 0) return;
  const rows = kinds.map(({ destination, count, ids, reason }) => [
    destination,
    String(count),
    `${ids.join(" ")}${count > ids.length ? " …" : ""}`,
    inCommands(reason ?? ""),
  ]);
  print(`\n${textTable([["FOR", "ROWS", "IDS", "WHY"], ...rows])}\n`);
  print(
    "Correct them in cairn_outbox and run `cairn relay resolve send ID…`, or run `cairn relay resolve delete ID…`.\n" +
      "Give either the same --database and --schema as this command.\n",
  );
};
