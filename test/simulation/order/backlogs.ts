/** Messages that wait for the whole run. Each backlog is beyond the threshold of another shortcut of the search. */
import type { PropertiesOf } from "../../../bench/load/backlog.ts";
import { SPAN_MIN_BATCHES } from "../../../shared/domain/limits.ts";
import { MANY_PASSED } from "../../../shared/domain/pick-list.ts";
import type { QueueSettings } from "../../../shared/domain/queue.ts";
import type { Item } from "../../../shared/records/write.ts";

export interface Backlog {
  readonly positions: number;
  readonly propertiesOf: PropertiesOf;
  readonly settings?: Partial<QueueSettings>;
  /** Spans grow over the positions of slow sends. Some messages of the groups are delayed, too, and consumers crash. */
  readonly hasReminders?: true;
  /** Whether this pick list or delay index shows that searches take the shortcut. */
  readonly isShownBy?: (item: Item) => boolean;
}

const delayed = { delaySeconds: 40_000 };
const MANY = MANY_PASSED + 10;

const reminder: PropertiesOf = (i) => (i % 2 === 0 ? { ...delayed, group: `reminder ${i}` } : "consumed");

const isLongList = ({ n }: Item): boolean => Number(n) >= MANY_PASSED;
const hasSpans = ({ s }: Item): boolean => Array.isArray(s) && s.length > 0;

export const backlogs: Readonly<Record<string, Backlog>> = {
  "no backlog": { positions: 0, propertiesOf: () => ({}) },
  "several pages": { positions: 18, propertiesOf: () => ({ group: "busy" }) },
  "a pick list": { positions: MANY, propertiesOf: () => ({ group: "busy" }), isShownBy: isLongList },
  "a list with digests": {
    positions: MANY,
    propertiesOf: (i) => ({ group: String(i % 8).padStart(100, "0") }),
    isShownBy: (item) => "gi" in item,
  },
  "a quiet list with many gaps": {
    positions: 2 * MANY,
    propertiesOf: (i) => (i % 2 === 0 ? { group: "busy" } : "consumed"),
    isShownBy: (item) => "q" in item,
  },
  "spans of delays": {
    positions: 4 * SPAN_MIN_BATCHES,
    propertiesOf: (i) => ({ ...delayed, group: `delayed ${i % 3}` }),
    isShownBy: hasSpans,
  },
  "spans with gaps": { positions: 40, propertiesOf: reminder, hasReminders: true, isShownBy: hasSpans },
  "a list that skips spans with gaps": {
    positions: 40 + MANY,
    propertiesOf: (i) => (i < 40 ? reminder(i) : { group: "reminder 0" }),
    hasReminders: true,
    isShownBy: (item) => isLongList(item) && hasSpans(item.ga as Item),
  },
  "spans of a tenant": {
    positions: 4 * SPAN_MIN_BATCHES,
    propertiesOf: () => ({ tenant: "flood" }),
    settings: { tenants: true, partitions: 3, maxPerTenant: 1 },
    isShownBy: (item) => "t" in item,
  },
};
