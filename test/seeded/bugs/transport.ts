import type { Bug } from "../bug.ts";

/** How the client's requests reach another host. */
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
];
