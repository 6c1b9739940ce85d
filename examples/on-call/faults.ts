/**
 * The shop's handlers, each in the situation in which it fails. They really run, so the errors, their causes and their stacks are those
 * of the libraries. The database is SQLite in memory, and the bank and the webhooks are a server of this process.
 */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { DatabaseSync } from "node:sqlite";
import { integer, sqliteTable } from "drizzle-orm/sqlite-core";
import { drizzle } from "drizzle-orm/sqlite-proxy";
import { z } from "zod";

export type FaultName =
  "chargeCard" | "readCharge" | "renderReceipt" | "storeOrder" | "applyDiscount" | "readAnswer" | "postEvent";

export interface Faults {
  /** Each rejects, for any order. */
  readonly handlers: Readonly<Record<FaultName, (order: number) => Promise<void>>>;
  close(): void;
}

const orders = sqliteTable("orders", { id: integer(), cents: integer() });
const Charge = z.object({ order: z.number(), currency: z.string() });

export async function startFaults(): Promise<Faults> {
  const sqlite = new DatabaseSync(":memory:");
  sqlite.exec("create table orders (id int primary key, cents int constraint cents_not_negative check (cents >= 0))");
  const db = drizzle(async (statement, values) => ({ rows: sqlite.prepare(statement).all(...values) }));
  // The bank closes each connection, a proxy answers for the mail provider, and the webhooks never answer.
  const server = createServer(({ url = "", socket }, response) => {
    if (url.startsWith("/bank")) socket.destroy();
    if (url.startsWith("/mail")) response.writeHead(502).end("<html><h1>Bad Gateway</h1></html>");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    handlers: {
      async chargeCard(order) {
        await fetch(`${url}/bank/charges/${order}`, { method: "POST" });
      },
      async readCharge(order) {
        Charge.parse({ order });
      },
      async renderReceipt(order) {
        await readFile(new URL(`invoices/${order}.pdf`, import.meta.url));
      },
      async storeOrder(id) {
        await db.insert(orders).values({ id, cents: 500 }).onConflictDoNothing();
        await db.insert(orders).values({ id, cents: 500 });
      },
      async applyDiscount(id) {
        await db.insert(orders).values({ id, cents: -250 });
      },
      async readAnswer(order) {
        const response = await fetch(`${url}/mail/${order}`, { method: "POST" });
        JSON.parse(await response.text());
      },
      async postEvent(order) {
        await fetch(`${url}/hooks/${order}`, { method: "POST", signal: AbortSignal.timeout(20) });
      },
    },
    close() {
      server.close().closeAllConnections();
      sqlite.close();
    },
  };
}
