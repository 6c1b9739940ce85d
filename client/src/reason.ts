/**
 * Describes a failure for an operator, within 1 KB: the error's name and message, a line for each cause, and the application's frames.
 * The service groups failures by the first line and the last `caused by` line. Saved filters select by those two, so their form
 * must not change.
 */
import { chainOf, headlineOf, lineOf, membersOf } from "./causes.ts";
import { messageOf } from "./errors.ts";
import { redacted } from "./redact.ts";
import { REASON_LENGTH } from "./sending/limits.ts";

const CAUSES = 3;
const CAUSE_BYTES = 150;
const INNERMOST_BYTES = 240;
const FRAMES = 5;
/** The error's own message gets at least so many bytes. */
const HEADLINE_BYTES = 400;
/** The service may cut the reason of a retrying job after so many bytes, so the cause must end before. */
const SURVIVING_BYTES = 760;

/** Prisma may generate its runtime outside `node_modules`. */
const FOREIGN_FRAME =
  /[\\/]node_modules[\\/]|[\\/]runtime[\\/](?:client|library)\.js:|[ (]node:|\((?:<anonymous>|native|index \d+)\)$|at <anonymous>$/;
/** Prisma's messages begin with an empty line, and end with the cause. So do those of Joi's `assert`, and of a program. */
const ENDS_WITH_CAUSE = /^(?:\w+: )?[ \r]*\n|^ValidationError: \{\n|^.*\bCommand (?:failed|timed out|was killed)/;

export const reasonOf = (error: unknown): string => described(error, headlineOf);

/**
 * Programs compare the note of a `Reject`, and show it to their users. So it has the bare message, and only a cause adds to that. If the
 * message quotes that of its cause, that part is redacted.
 */
export const noteOf = (reject: Error): string =>
  (reject.cause ?? undefined) === undefined || !/\S/.test(reject.message)
    ? reject.message
    : described(reject, () => reject.message.replace(messageOf(reject.cause), (quote) => redacted(quote, true)));

/** For a caller that may show the reason to its users, who must not see the paths of a server's files. */
export const withoutFrames = (reason: string): string => reason.replace(/\n +at .*/g, "");

const described = (error: unknown, headlineFor: (error: unknown) => string): string => {
  try {
    const [headline, chain] = [headlineFor(error), chainOf(error)];
    const causes = causesOf(chain, SURVIVING_BYTES - Math.min(bytesOf(headline), HEADLINE_BYTES));
    const rest = cut(causes + framesOf(chain).join(""), REASON_LENGTH - HEADLINE_BYTES);
    const endMatters = ENDS_WITH_CAUSE.test(headline);
    const surviving = causes !== "" || endMatters ? SURVIVING_BYTES - bytesOf(causes) : REASON_LENGTH;
    const room = Math.min(surviving, REASON_LENGTH - bytesOf(rest));
    if (!endMatters || bytesOf(headline) <= room) return cut(headline, room) + rest;
    return cut(withoutMiddle(headline, surviving) + rest, REASON_LENGTH);
  } catch {
    // Reading a property can throw, too.
    return "an error that can't be described";
  }
};

/** The innermost causes and, if there is room, further errors of a list. */
const causesOf = (chain: readonly unknown[], bytes: number): string => {
  const causes = chain.slice(1).slice(-CAUSES);
  if (causes.length === 0) return "";
  const innermost = cut(`\ncaused by ${lineOf(causes.pop())}`, INNERMOST_BYTES);
  const siblings = chain.flatMap((error) => membersOf(error).filter((member) => !chain.includes(member)));
  const further = siblings.slice(0, CAUSES - 1 - causes.length);
  const share = Math.min(CAUSE_BYTES, Math.floor((bytes - bytesOf(innermost)) / (causes.length + further.length)));
  const linesOf = (label: string, errors: readonly unknown[]): string =>
    errors.map((error) => cut(`\n${label} ${lineOf(error)}`, share)).join("");
  return linesOf("caused by", causes) + innermost + linesOf("also", further);
};

/** Those of the application, from the first error of the chain that has any. Failing that, those of libraries. */
const framesOf = (chain: readonly unknown[]): readonly string[] => {
  const stacks = chain.map((error) => String(Object(error).stack).match(/\n +at .+/g) ?? []);
  const own = stacks.map((frames) => frames.filter((frame) => !FOREIGN_FRAME.test(frame)));
  return [...own, ...stacks].find((frames) => frames.length > 0)?.slice(0, FRAMES) ?? [];
};

/** The first line with text, and the last lines that fit. Indented ones are left out, because they have source code or arguments. */
const withoutMiddle = (headline: string, bytes: number): string => {
  const [first = ""] = /^(?:\w+: )?\s*.*/.exec(headline) ?? [];
  const start = cut(first, HEADLINE_BYTES);
  let end = "";
  for (const line of (headline.slice(first.length).match(/\n[^\s+?].*/g) ?? []).reverse()) {
    if (end !== "" && bytesOf(start + line + end) > bytes) break;
    end = line + end;
  }
  return cut(start + end, bytes);
};

const bytesOf = (text: string): number => Buffer.byteLength(text);

/** Never splits a character. */
const cut = (text: string, bytes: number): string => {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(bytes));
  return text.slice(0, read);
};
