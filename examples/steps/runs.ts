/** The tables of workflows. A run has one row, and another one for each result. All are deleted when the run ends. */
import type { Transaction } from "cairn-server/client/postgres";

export type Tx = Transaction<unknown>;

/** For your migrations. */
export const workflowTables: readonly string[] = [
  `create table if not exists workflow_runs (
     run uuid primary key default gen_random_uuid(), queue text not null, id text not null, unique (queue, id))`,
  `create table if not exists workflow_results (
     run uuid references workflow_runs on delete cascade, name text, json text, primary key (run, name))`,
];

/** Returns the run's UUID, which tells it from earlier runs with the same id. Undefined if the id is in use. */
export async function createRun(tx: Tx, queue: string, id: string): Promise<string | undefined> {
  const text = "insert into workflow_runs (queue, id) values ($1, $2) on conflict do nothing returning run::text";
  return (await tx.query(text, [queue, id])).rows[0]?.run;
}

/** Each change of a run begins with this, so that steps, events and a cancel take turns. Undefined if there is no such run. */
export async function lockRun(tx: Tx, queue: string, id: string): Promise<string | undefined> {
  const text = "select run::text from workflow_runs where queue = $1 and id = $2 for update";
  return (await tx.query(text, [queue, id])).rows[0]?.run;
}

export async function deleteRun(tx: Tx, run: string): Promise<void> {
  await tx.query("delete from workflow_runs where run = $1::uuid", [run]);
}

/** False if the name has a result already. The first one wins, which decides between an event and its timeout. */
export async function storeResult(tx: Tx, run: string, name: string, value?: unknown): Promise<boolean> {
  const text = "insert into workflow_results values ($1::uuid, $2, $3) on conflict do nothing returning name";
  return (await tx.query(text, [run, name, JSON.stringify(value) ?? null])).rows.length > 0;
}

export async function readResults(tx: Tx, run: string): Promise<ReadonlyMap<string, unknown>> {
  const { rows } = await tx.query("select name, json from workflow_results where run = $1::uuid", [run]);
  return new Map(rows.map(({ name, json }) => [name, json === null ? undefined : JSON.parse(json)]));
}
