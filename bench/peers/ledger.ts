/** Each run numbers its messages and rows, so that it can't look fast by losing or doubling one. */
import type pg from "pg";
import type { Deliveries } from "../../client/src/api.ts";
import type { Cairn } from "../../client/src/index.ts";

export interface Numbered {
  readonly n: number;
}

export const upTo = (count: number): readonly number[] => Array.from({ length: count }, (_, n) => n);

/** Throws unless `found` has each of the `expected` numbers once, and no other. */
export const expectOnce = (what: string, found: readonly number[], expected: readonly number[]): void => {
  const different = new Set(found);
  const lost = expected.filter((n) => !different.has(n)).length;
  const extra = found.length - (expected.length - lost);
  if (lost > 0 || extra > 0)
    throw new Error(`of ${expected.length} ${what}, ${lost} are lost, and there are ${extra} too many`);
};

/** Empties a queue, and returns the numbers of its messages. */
export const takeMessages = async ({ connection }: Cairn, queue: string): Promise<readonly number[]> => {
  const numbers: number[] = [];
  for (;;) {
    const options = { body: { maxMessages: 500, settle: "none" } };
    const { deliveries } = await connection.call<Deliveries>("POST", `/queues/${queue}/deliveries`, options);
    if (deliveries.length === 0) return numbers;
    numbers.push(...deliveries.map(({ body }) => (JSON.parse(String(body)) as Numbered).n));
  }
};

/** Empties the table of orders, and returns the numbers of its rows that meet the condition. */
export const takeRows = async (pool: pg.Pool, condition = "true"): Promise<readonly number[]> => {
  const { rows } = await pool.query<Numbered>(`select n from orders where ${condition}`);
  await pool.query("truncate orders");
  return rows.map(({ n }) => n);
};
