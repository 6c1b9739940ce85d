/** The options of a message that only some queues obey. The service uses this file too, so it imports nothing. */

export interface Abilities {
  readonly priorities?: number | undefined;
  readonly tenants?: boolean | undefined;
}

/** On a queue without lanes, all messages have this priority. */
const DEFAULT_PRIORITY = 4;

/** By the number of lanes: the priorities of the default lane, in which a group stays. */
const DEFAULT_LANE: Readonly<Record<number, readonly [number, number]>> = { 2: [0, 4], 3: [4, 6], 4: [3, 4] };

interface Options {
  readonly priority?: number | undefined;
  readonly maxPerTenant?: number | undefined;
  readonly group?: string | undefined;
}

/** The first option that the queue would ignore. The fault follows the option's name. */
export const ignoredOption = (
  queue: string,
  { priorities, tenants }: Abilities,
  { priority, maxPerTenant, group }: Options,
): { readonly name: string; readonly fault: string } | undefined => {
  const lacking = (setting: string, example: string): string =>
    `would have no effect, because queue ${queue} has no ${setting}: leave it out, or declare a new queue with { ${setting}: ${example} }`;
  if (!tenants && typeof maxPerTenant === "number") return { name: "maxPerTenant", fault: lacking("tenants", "true") };
  if (priority === undefined || priority === DEFAULT_PRIORITY) return undefined;
  // No queue would take such a value, which the check of the range says.
  if (!Number.isInteger(priority) || priority < 0 || priority > 9) return undefined;
  if (priorities === undefined) return { name: "priority", fault: lacking("priorities", "3") };
  const [least, most] = DEFAULT_LANE[priorities] ?? [0, 9];
  if (!group || (least <= priority && priority <= most)) return undefined;
  const fault = `must be ${least} to ${most} for a message with a group on queue ${queue}, because a group stays in order: leave out the priority or the group`;
  return { name: "priority", fault };
};
