/** The options of a message that only some queues obey. The service uses this file too, so it imports nothing. */

export interface Abilities {
  readonly priorities?: number | undefined;
  readonly tenants?: boolean | undefined;
}

/** On a queue without lanes, all messages have this priority. */
const DEFAULT_PRIORITY = 4;

/** The first option that the queue would ignore. The fault follows the option's name. */
export const ignoredOption = (
  queue: string,
  { priorities, tenants }: Abilities,
  { priority, maxPerTenant }: { readonly priority?: number | undefined; readonly maxPerTenant?: number | undefined },
): { readonly name: string; readonly fault: string } | undefined => {
  const lacking = (setting: string, example: string): string =>
    `would have no effect, because queue ${queue} has no ${setting}: leave it out, or declare a new queue with { ${setting}: ${example} }`;
  if (!tenants && typeof maxPerTenant === "number") return { name: "maxPerTenant", fault: lacking("tenants", "true") };
  if (priorities !== undefined || priority === undefined || priority === DEFAULT_PRIORITY) return undefined;
  // No queue would take such a value, which the check of the range says.
  if (!Number.isInteger(priority) || priority < 0 || priority > 9) return undefined;
  return { name: "priority", fault: lacking("priorities", "3") };
};
