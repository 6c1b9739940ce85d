import type { Bug } from "../bug.ts";

/** Messages with a key. */
export const keys: readonly Bug[] = [
  {
    name: "key-running-absorbs",
    rule: "A message that has started absorbs no send: its handler may have read the row already.",
    file: "shared/broker/core/message-keys.ts",
    find: 'message?.state === "available" && message.deliveries === 0',
    replace: 'message?.state === "leased" || (message?.state === "available" && message.deliveries === 0)',
  },
  {
    name: "key-decided-at-prepare",
    rule: "A branch decides at its commit whether a waiting message absorbs its own.",
    file: "shared/broker/transactions/enlist.ts",
    find: "(await findOriginals(context, target.queue, target.messages));",
    replace: `new Map([...(await findOriginals(context, target.queue, target.messages)), ...(await (await import("../core/message-keys.ts")).findWaiting(context, target.queue, target.messages)).waiting]);`,
  },
  {
    name: "key-without-group",
    rule: "Two messages of one key never run at the same time.",
    file: "shared/api/requests/messages.ts",
    find: "{ ...one, group: one.group ?? one.key }",
    replace: "one",
  },
  {
    name: "key-record-unguarded",
    rule: "Of two concurrent sends of a key, one absorbs the other.",
    file: "shared/records/message-key.ts",
    find: '{ set, remove }, hasValue("id", before.newest))',
    replace: "{ set, remove })",
  },
  {
    name: "key-expiry-absorbs",
    rule: "A commit whose key's record has only expired stores its message.",
    file: "shared/broker/transactions/keyed-adds.ts",
    find: "if (newest === undefined) keys.set(add.id, unusedKey);",
    replace: "if (newest === undefined) absorbed.push(messageKey(add, 0));",
  },
  {
    name: "key-pointer-unchecked",
    rule: "A message that has taken a position again after a restore absorbs no send of another key.",
    file: "shared/broker/core/message-keys.ts",
    find: "batch?.messageIdBase === id ? batch : []",
    replace: "batch ?? []",
  },
  {
    name: "key-move-shortens-record",
    rule: "A dead letter does not make the key forget a message with a long delay.",
    file: "shared/records/message-key.ts",
    find: "{ set: attributes(pointer) }",
    replace: "{ set: attributes({ ...pointer, ttl }) }",
  },
  {
    name: "key-ignores-lanes",
    rule: "Each key of a send points to its own message, although their lanes reorder the messages.",
    file: "shared/broker/core/message-keys.ts",
    find: "sortedByLane(settings, messages).flatMap(",
    replace: "messages.flatMap(",
  },
];
