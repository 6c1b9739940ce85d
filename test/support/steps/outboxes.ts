/** Heartbeats as a client sends them, and what Cairn makes of them. */
import { randomBytes } from "node:crypto";
import type { OutboxPage } from "../../../client/src/api.ts";
import type { Client } from "../http/client.ts";
import { expectOk } from "./moves.ts";

export const newDatabaseId = (): string => randomBytes(8).toString("hex");

type Fields = Readonly<Record<string, string | number>>;

/** Attaches to a database's session. Without `fields`, it sends no heartbeat. */
export function beat(c: Client, id: string, fields?: Fields, headers: Readonly<Record<string, string>> = {}) {
  const all = Object.entries({ name: "shop", waiting: 0, setAside: 0, oldestAgeSeconds: 0, ...fields });
  const heartbeat = String(new URLSearchParams(all.map(([name, value]): [string, string] => [name, String(value)])));
  return c.call<{ epoch: number }>("PUT", `/sessions/db-${id}`, {
    body: { timeoutSeconds: 1 },
    headers: { ...headers, ...(fields && { "cairn-heartbeat": heartbeat }) },
  });
}

export const outboxesOf = async (c: Client): Promise<OutboxPage["outboxes"]> =>
  expectOk(await c.call<OutboxPage>("GET", "/outboxes?limit=500")).outboxes;

export const outboxOf = async (c: Client, id: string): Promise<OutboxPage["outboxes"][number] | undefined> =>
  (await outboxesOf(c)).find((outbox) => outbox.id === id);

/** Gives a database all three problems. `wait` advances the service's clock. */
export async function neglect(c: Client, wait: (seconds: number) => unknown, name = "shop"): Promise<string> {
  const id = newDatabaseId();
  const rows = { name, waiting: 50, setAside: 2, oldestAgeSeconds: 1_800 };
  expectOk(await beat(c, id, { ...rows, periodSeconds: 30 }), 201);
  await wait(120);
  expectOk(await beat(c, id, rows));
  return id;
}
