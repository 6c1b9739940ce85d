/** What the database and the queues contain. */
export interface Counts {
  readonly orders: number;
  /** Orders that were paid exactly once, and not cancelled. */
  readonly paid: number;
  /** Orders that were cancelled exactly once, and not paid. */
  readonly cancelled: number;
  readonly receipts: number;
  /** Paid orders with exactly one receipt. */
  readonly receipted: number;
  /** Messages on all queues, including those that a consumer or a transaction holds. */
  readonly messages: number;
  /** Timers that have neither fired nor been cancelled. */
  readonly timers: number;
  /** Prepared transactions that are neither committed nor rolled back. */
  readonly inDoubt: number;
}

/** What is wrong with the final counts. Nothing, if every order has one payment and one receipt or is cancelled, and no work is left. */
export const findMistakes = (counts: Counts, wanted: number): readonly string[] => {
  const { orders, paid, cancelled, receipts, receipted, messages, timers, inDoubt } = counts;
  return [
    ...(orders < wanted ? [`${wanted} orders were expected, but there are ${orders}`] : []),
    ...(paid + cancelled !== orders
      ? [`${orders - paid - cancelled} orders were not either paid or cancelled, once`]
      : []),
    ...(receipts !== paid || receipted !== paid ? [`${paid} paid orders have ${receipts} receipts`] : []),
    ...(messages !== 0 ? [`${messages} messages are left`] : []),
    ...(timers !== 0 ? [`${timers} timers are left`] : []),
    ...(inDoubt !== 0 ? [`${inDoubt} transactions are in doubt`] : []),
  ];
};
