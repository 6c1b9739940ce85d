import { type Anomaly, inOrder } from "./anomaly.ts";
import type { Facts } from "./facts.ts";

/** A search for a key finds only messages that were sent with it. */
export const keys = ({ entries, sent }: Facts): readonly Anomaly[] =>
  entries.flatMap((entry): readonly Anomaly[] => {
    const { request, response } = entry;
    if (request.call !== "find" || response === undefined || !("found" in response)) return [];
    const other = response.found.find((message) => sent.get(message)?.key !== request.key);
    if (other === undefined) return [];
    const says = `the search for key ${request.key} found ${other}, which was not sent with it`;
    return [{ name: "found by another key", says, slice: inOrder(sent.get(other)?.entry, entry) }];
  });
