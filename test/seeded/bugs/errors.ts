import type { Bug } from "../bug.ts";

const names = "shared/domain/error-names.ts";
const titles = "shared/domain/error-titles.ts";
const masks = "shared/domain/error-masks.ts";
const reason = "client/src/reason.ts";
const byRule = "error === (error.includes(GAP) ? titleOf(reason) : errorOf(reason))";

/** The reasons of failures, and the names of their groups. */
export const errors: readonly Bug[] = [
  {
    name: "error-matches-by-either-rule",
    rule: "A title without a cause doesn't select the reasons that have one.",
    file: names,
    find: byRule,
    replace: 'error === titleOf(reason) || error.replace("  (no cause)", "") === errorOf(reason)',
  },
  {
    name: "error-has-only-the-new-rule",
    rule: "A name of version 0.5.0 selects exactly what it did.",
    file: names,
    find: byRule,
    replace: '[error, error + "  (no cause)"].includes(titleOf(reason))',
  },
  {
    name: "error-of-first-page-is-no-title",
    rule: "A name means the same on all pages of a summary.",
    file: "shared/broker/queues/inspect/summary.ts",
    find: "      summary.noteOtherPages();\n",
    replace: "",
  },
  {
    name: "error-of-second-page-is-no-title",
    rule: "A name means the same on all pages of a summary.",
    file: "shared/broker/queues/inspect/summary.ts",
    find: "if (search.after !== undefined) summary.noteOtherPages();",
    replace: "",
  },
  {
    name: "error-of-runs-second-page-is-no-title",
    rule: "A name means the same on all pages of a summary of runs.",
    file: "shared/broker/queues/inspect/history.ts",
    find: "(filter.cursor ?? searched.next) !== undefined",
    replace: "searched.next !== undefined",
  },
  {
    name: "title-has-first-cause",
    rule: "A title has the innermost cause.",
    file: titles,
    find: "!SAYS_NOTHING.test(cause)).at(-1)",
    replace: "!SAYS_NOTHING.test(cause)).at(0)",
  },
  {
    name: "title-has-only-cause",
    rule: "A title also says what has failed.",
    file: titles,
    find: "return wrapper + ARROW",
    replace: 'return "…" + ARROW',
  },
  {
    name: "title-has-any-second-line",
    rule: "A later line, which may have parameters, is in a title only if it explains the first.",
    file: "client/src/message-parts.ts",
    find: "cause: explanationOf(first, later)",
    replace: "cause: explanationOf(first, later) ?? later[0]",
  },
  {
    name: "title-masks-every-quote",
    rule: "A quoted name of a field stays in a title.",
    file: masks,
    find: "  // Databases\n",
    replace: '  [/"[^"]*"/g, "<value>"],\n',
  },
  {
    name: "title-masks-every-dotted-word",
    rule: "A field with a dot is no host.",
    file: masks,
    find: "/com|net|org|",
    replace: "/[a-z]+|com|net|org|",
  },
  {
    name: "title-masks-every-slash",
    rule: "A media type is no path.",
    file: masks,
    find: "const FOLDERS = /",
    replace: "const FOLDERS = /\\w+\\/|",
  },
  {
    name: "reason-loses-cause-to-long-message",
    rule: "A long message leaves room for the cause, even if the service cuts the reason.",
    file: reason,
    find: 'causes !== "" || endMatters',
    replace: "endMatters",
  },
  {
    name: "reason-of-reject-has-prefix",
    rule: "The note of a Reject begins with its bare message.",
    file: reason,
    find: "described(reject, () => reject.message)",
    replace: "reasonOf(reject)",
  },
  {
    name: "reason-of-plain-reject-has-frames",
    rule: "The note of a Reject without a cause is only its message.",
    file: reason,
    find: "(reject.cause ?? undefined) === undefined || ",
    replace: "",
  },
];
