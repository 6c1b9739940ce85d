/**
 * A title says what has failed and why: the first line of a reason and, after an arrow, its innermost cause. It depends only on the
 * reason's text, so it also serves stored reasons, and consumers in any language.
 *
 * The cause is the last `caused by` line. Without one, it may be in the message: behind a statement, in the output of a program, or in
 * later lines that explain the first. Other later lines don't count, because they often have parameters.
 *
 * **Saved filters depend on every detail of this file**, so a better rule needs a form of its own: see `error-names.ts`.
 */
import { masked, oneLine } from "./error-masks.ts";

export const GAP = "  ";
export const NO_CAUSE = `${GAP}(no cause)`;
export const NO_REASON = "no reason given";
const ARROW = `${GAP}← `;

/** The most that a filter takes. */
const TITLE_LENGTH = 255;
/** A long cause leaves so much to the first line. */
const HEADLINE_LENGTH = 90;
const EXPLAINING_LINES = 3;

interface Parts {
  readonly headline: string;
  readonly cause?: string | undefined;
}

export const titleOf = (reason: string): string => {
  const parts = partsOf(reason.replace(COLOR, "").trim());
  const [headline, cause] = [masked(parts.headline), masked(parts.cause ?? "")];
  if (cause === "") return shortened(headline || NO_REASON, TITLE_LENGTH - NO_CAUSE.length) + NO_CAUSE;
  const room = TITLE_LENGTH - ARROW.length;
  const wrapper = shortened(wrapperOf(headline, cause), Math.max(HEADLINE_LENGTH, room - cause.length));
  return wrapper + ARROW + shortened(cause, room - wrapper.length);
};

const COLOR = /\p{Cc}\[[\d;]*m/gu;
/** As the client, Java, Elasticsearch and Node's `inspect` write it. */
const CAUSED_BY = /\n[ \t]*(?:caused by:?|root causes:|\[cause\]:)\s+/i;
/** A frame, or the client's line for a further error of a list. */
const NO_PART_OF_MESSAGE = /\n(?:[ \t]+at (?!least |most )|also ).*/g;

const partsOf = (reason: string): Parts => {
  if (reason.startsWith("Traceback (most recent call last):")) return partsOfTraceback(reason);
  const [outermost = "", ...causes] = reason.replace(NO_PART_OF_MESSAGE, "").split(CAUSED_BY);
  const innermost = causes.at(-1);
  const own = partsOfMessage(outermost, innermost !== undefined);
  if (innermost === undefined) return own;
  const { headline, cause } = partsOfMessage(innermost, false);
  return { headline: own.headline, cause: cause === undefined ? headline : `${headline} ${cause}` };
};

/** Python names each exception after its indented frames, and begins with the innermost. */
const partsOfTraceback = (reason: string): Parts => {
  const exceptions = [...reason.matchAll(/\n .*\n(\S.*)/g)].map(([, line]) => line);
  return { headline: exceptions.at(-1) ?? "Traceback", cause: exceptions.length > 1 ? exceptions[0] : undefined };
};

/** The beginning of an SQL statement. A sentence such as "update failed" or "delete from cart failed" is none. */
const STATEMENT =
  /(?<=^|: )\s*(?:(insert\s+into\s+\S+)\s+(?:\(|values|select|set|default)|(update\s+\S+)\s+set\s|(delete\s+from\s+\S+)(?:\s+(?:where|using|returning|-)\s|$)|with\s+(?:recursive\s+)?\S+\s+as\s+\(|select\s+(?:distinct\s+)?(?:["`*$\d]|\w+(?:[,(.]|\s+from\s)))/i;
/** As `child_process` and execa write it. The group ends with the name of the program. */
const COMMAND = /^(.*?\bCommand (?:failed|timed out|was killed)[^:]*: \S+)/;
const COMPLAINT = /error|exception|fatal|fail|invalid|denied|unable|unsupported|unknown|cannot|can't|\bnot?\b/i;

const partsOfMessage = (message: string, hasCause: boolean): Parts => {
  // A message that begins with an empty line, as those of Prisma do, leaves only its class in the first.
  const text = message.trim().replace(/^([\w$.]+:)[ \t\r]*\n\s*/, "$1 ");
  const [first = "", ...later] = text.split(/\r?\n/).filter((line) => line.trim() !== "");
  const statement = STATEMENT.exec(text);
  if (statement !== null && statement.index <= first.length) {
    const cause = complaintAfter(text.slice(statement.index));
    const before = text.slice(0, statement.index);
    // Knex has only the statement in front of the database's message, so its verb and its table say what has failed.
    const target = /^\S*\s*$/.test(before) ? statement.slice(1).join("") : "";
    const isExplained = hasCause || cause !== undefined;
    return { headline: isExplained ? before + target : first.replace(/'(?:\\.|[^'\\])*'?/g, "<value>"), cause };
  }
  const [, command] = COMMAND.exec(first) ?? [];
  if (command === undefined) return { headline: first, cause: explanationOf(first, later) };
  const output = later.filter((line) => /^\S/.test(line));
  const cause = output.findLast((line) => COMPLAINT.test(line)) === undefined ? later.at(-1) : complaintsIn(output);
  return { headline: hasCause || cause !== undefined ? command : first, cause };
};

/** The last one is often as general as "Conversion failed". */
const complaintsIn = (output: readonly string[]): string =>
  output
    .filter((line) => COMPLAINT.test(line))
    .slice(-2)
    .join(" ");

/** What follows the last dash outside of quotes. */
const complaintAfter = (statement: string): string | undefined => {
  const tokens = [...statement.matchAll(/'(?:\\.|[^'\\])*'|"[^"]*"|`[^`]*`|\nparams:.*| - (?![\d$?"`(])/gs)];
  const dash = tokens.findLast(([token]) => token === " - ");
  return dash && statement.slice(dash.index + " - ".length).split("\n", 1)[0];
};

/** The line announces its explanation, or has only a place in a template. */
const OPEN_END =
  /(?::|\binvocation in|\b(?:failed|errors?|occurred)\.?|^\S+ \S+:\d+|\[Line \d+, Column \d+\]|path\))\s*$/i;
/** An item of a list or a tree, or a line that calls itself an error. */
const MARKED_LINE = /^\s*(?:(?:[-*•✖×→]|[│ ]*[└├]─) +(?=[\p{L}"'`[])|(?=(?:\w*error|reason|cause): ))/iu;
const PROSE = /^ {0,4}\t?(?!(?:params|parameters|sql|query|values|body|payload|data|input|call log):)["'`]?\p{L}/iu;
/** A field of a printed object that says what is wrong. */
const FIELD =
  /^\s+["']?(?:(?:\w*_)?(?:error|code|type|reason|message|status)|error_?[a-z]+|status[A-Z]\w+|kind|detail|title|msg|field|param|property|instancePath)["']?: (?![[{])(.+?),?$/;

const explanationOf = (first: string, later: readonly string[]): string | undefined => {
  // TypeORM prints the values that it has searched for.
  if (/ matching: [[{]$/.test(first)) return undefined;
  const [, path, issue] = /"path": \[([^\]]*)\],\s+"message": "(.*)"/.exec(later.join("\n")) ?? [];
  if (path !== undefined) return `${path.replace(/[\s"]/g, "").replaceAll(",", ".")}: ${issue}`.replace(/^: /, "");
  // A parser shows its input, and points at the fault in the next line.
  const lines = later.slice(later.findLastIndex((line) => /^[\s-]*\^+\s*$/.test(line)) + 1);
  const isOpen = OPEN_END.test(first);
  const explaining = lines.flatMap((line) => {
    if (MARKED_LINE.test(line)) return line.replace(MARKED_LINE, "");
    if (FIELD.test(line)) return line;
    return isOpen && PROSE.test(line) && !/^\s+\S+: |^[A-Z]:\\|^file:|:\d+:\d+$/.test(line) ? line : [];
  });
  return explaining.length === 0 ? undefined : explaining.slice(0, EXPLAINING_LINES).join(" ").replace(/,$/, "");
};

/** Many wrappers repeat the message of their cause. */
const wrapperOf = (headline: string, cause: string): string => {
  const repeated = cause.replace(/^[\w$.]+: /, "");
  const own = headline.endsWith(` ${repeated}`) ? headline.slice(0, -repeated.length) : headline;
  return own.replace(/(?<=invocation) in$|[\s:[{-]+$/, "") || "…";
};

/** Keeps the end, too, because the particulars of a long message come last. */
const shortened = (text: string, length: number): string => {
  if (text.length <= length) return text.toWellFormed();
  const end = Math.floor(length / 2);
  return oneLine(`${text.slice(0, length - end - 1)}…${text.slice(-end)}`).toWellFormed();
};
