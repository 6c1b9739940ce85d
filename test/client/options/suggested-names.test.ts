import { expect, it } from "vitest";
import { SEND_NAMES } from "../../../client/src/message.ts";
import { adviceFor, nearest } from "../../../client/src/nearest.ts";

it.each(["at", "on", "ten", "monkeyPatch"])("%s gets no suggestion that matches inside a word", (given) => {
  expect(nearest(given, SEND_NAMES)).toBeUndefined();
});

it.each([
  ["ttl", "ttlSeconds"],
  ["delayMs", "delaySeconds"],
  ["message_group_name", "group"],
  ["theOnlyReplyToQueue", "replyTo"],
])("%s shares whole words with %s", (given, meant) => {
  expect(nearest(given, SEND_NAMES)).toBe(meant);
});

it("where a message can't have at, as in HTTP and SQL, the advice is a delay", () => {
  expect(adviceFor("at", SEND_NAMES)).toBe("did you mean delaySeconds?");
});
