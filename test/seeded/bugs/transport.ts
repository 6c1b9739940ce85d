import type { Bug } from "../bug.ts";

/** How the client's requests reach another host, and how wake-ups reach idle acquires. */
export const transport: readonly Bug[] = [
  {
    name: "transport-sends-after-abort",
    rule: "A request is not sent if its caller gave up while it waited for a connection.",
    file: "client/src/http/dispatcher.ts",
    find: "if (signal.aborted) abort(signal.reason);",
    replace: "",
  },
  {
    name: "transport-keeps-old-signing-key",
    rule: "A new day or a new secret needs a new signing key.",
    file: "client/src/http/signature.ts",
    find: "kept?.source !== source",
    replace: "kept === undefined",
  },
  {
    name: "idle-acquire-change-ignored",
    rule: "The tick finds a message whose wake-up was lost.",
    file: "local/storage/postgres/ticking-wake-ups.ts",
    find: "changed.length === 0",
    replace: "changed.length >= 0",
  },
  {
    name: "idle-acquire-outage-hidden",
    rule: "A check that fails ends all rests.",
    file: "local/storage/postgres/ticking-wake-ups.ts",
    find: ".catch(() => rests)",
    replace: ".catch(() => [])",
  },
  {
    name: "idle-acquire-rest-outlives-wake-up",
    rule: "A wake-up between two calls of a consumer ends its rest.",
    file: "local/storage/postgres/ticking-wake-ups.ts",
    find: "left.delete(queue)",
    replace: "left.has(queue)",
  },
  {
    name: "idle-acquire-settings-stay-here",
    rule: "A change of settings reaches all processes.",
    file: "local/storage/postgres/ticking-wake-ups.ts",
    find: ' && cause === "message"',
    replace: "",
  },
  {
    name: "idle-acquire-others-always-woken",
    rule: "A process with an idle consumer for its message wakes no other.",
    file: "local/storage/postgres/ticking-wake-ups.ts",
    find: "!staysHere",
    replace: "true",
  },
  {
    name: "idle-acquire-full-consumer-keeps-wake-up",
    rule: "A consumer that is full passes on the wake-up of several messages.",
    file: "shared/transport/wake-ups.ts",
    find: "isIdle && messages === 1",
    replace: "isIdle",
  },
  {
    name: "idle-acquire-delay-waits-for-tick",
    rule: "A due delay does not wait for the tick.",
    file: "shared/broker/queues/receive/polling.ts",
    find: "this.#wasShortened ? SPREAD_MS : 0, dueAtMs - now()",
    replace: "0, untilMs - now()",
  },
  {
    name: "idle-acquire-rest-beside-lease",
    rule: "An acquire does not rest while a lease may end.",
    file: "shared/broker/queues/receive/rest.ts",
    find: "...ofBatches, ",
    replace: "",
  },
];
