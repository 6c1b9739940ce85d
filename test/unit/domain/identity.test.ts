import { expect, it } from "vitest";
import { BODILESS, identityOf, jobOfTimer } from "../../../shared/domain/identity.ts";
import type { Properties } from "../../../shared/domain/message.ts";

const TIME = "2030-01-31T09:00:00.000Z";
const place = { queue: "orders", messageId: "order-7", enqueuedAtMs: Date.parse(TIME) };
const deadLetter = { queue: "orders", reason: "rejected", deliveryCount: 1, deadLetteredAtMs: 1 } as const;

it.each<[string, Partial<Properties>, Partial<typeof place>]>([
  ["8469aa40afb791a8e906", { headers: { "cairn-job": "Zk3xw1Qe9aBc" } }, {}],
  ["f0771ecadcd0a3ab54a3", { headers: { "cairn-timer": "nightly", "cairn-scheduled-at": TIME } }, {}],
  ["19ce93a59dcd17deae2e", {}, { messageId: "pX4u_Tq0LmZ8-0" }],
  ["94eb016951308b24c37f", {}, {}],
  ["94eb016951308b24c37f", { deadLetter, firstEnqueuedAtMs: place.enqueuedAtMs }, { queue: "dead", enqueuedAtMs: 1 }],
])("a job that version 0.10 has stored keeps its name %s", (name, properties, where) => {
  const message = { ...BODILESS, properties: { ...BODILESS.properties, ...properties } };
  expect(identityOf(message, { ...place, ...where })).toBe(name);
});

it("a final job's identity depends on its cohort, and not on the time of its firing", () => {
  const identity = (id: string, atMs: number): string => {
    const timer = { message: BODILESS, dueAtMs: 9, cohort: { id, sinceMs: 0, lookAtMs: 0 } };
    return identityOf(jobOfTimer(timer, "key", atMs), place);
  };
  expect(identity("a", 1)).toBe(identity("a", 2));
  expect(identity("a", 1)).not.toBe(identity("b", 1));
});
