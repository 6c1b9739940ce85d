/** `raced`: the rows or the store have changed since the rows were read. `unfit`: only two phases can send them, or say what is wrong. */
export type Moved = "sent" | "raced" | "unfit";

/**
 * Runs statements on the connections of an embedded store in PostgreSQL, which prepare them unless a pooler is in between. Each value
 * that varies must be in dollar quotes.
 */
export interface StoreSql {
  /** Returns the only row, as JSON has it. */
  read(sql: string): Promise<Readonly<Record<string, unknown>> | undefined>;
  /**
   * Stores the messages of a commit's body, in one statement with these common table expressions. Those of `claim` may only take locks,
   * and end with `claimed`: if that has no row, nothing is stored. Those of `finish` may write if `stored` has a row, and end with
   * `finished`, which has one value.
   */
  send(body: object, beside: { readonly claim: string; readonly finish: string }): Promise<Moved>;
}
