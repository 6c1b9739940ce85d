import { isLasting, type ListedOutbox } from "../../shared/domain/outbox.ts";
import { Family } from "./exposition.ts";

/** Bounds the number of series. The databases with problems come first. */
const MOST_DATABASES = 1_000;

export function outboxFamilies(outboxes: readonly ListedOutbox[]): readonly Family[] {
  const silent = new Family("relay_silent", "gauge", "1 while a database's relay has missed three periods.");
  const waiting = new Family("outbox_waiting_rows", "gauge", "Waiting rows among the oldest 1,000 of an outbox.");
  const ages = new Family("outbox_stuck_seconds", "gauge", "Age of the oldest row that has outlasted a recovery.");
  const aside = new Family("outbox_set_aside_rows", "gauge", "Rows that are set aside, among the oldest 1,000.");
  const counted = outboxes.filter((outbox) => outbox.trouble === undefined || isLasting(outbox));
  for (const outbox of counted.toSorted((a, b) => rankOf(b) - rankOf(a)).slice(0, MOST_DATABASES)) {
    const labels = { database: outbox.name, id: outbox.digest };
    if (outbox.relay !== undefined) silent.set(Number(outbox.isSilent), labels);
    waiting.set(outbox.waiting, labels);
    ages.set(outbox.isStuck ? outbox.oldestAgeSeconds : 0, labels);
    aside.set(outbox.setAside, labels);
  }
  return [silent, waiting, ages, aside];
}

const rankOf = ({ isSilent, isStuck, setAside }: ListedOutbox): number => Number(isSilent || isStuck || setAside > 0);
