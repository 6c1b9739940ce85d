/**
 * Takes out of an error's message what its library has quoted from the failed call: a statement, its parameters, a program's arguments,
 * and the secrets of a request. Every consumer of a queue can read the stored error, and it outlives its job.
 *
 * What goes is what the title of a group hides anyway, so the group stays the same. `_redact.py` does this for Python.
 */
import { stripVTControlCharacters } from "node:util";
import { COMMAND, partsOfMessage, splitAtStatement } from "./message-parts.ts";

/** A message can have megabytes, and only its two ends can become part of a reason. */
const END_LENGTH = 4_000;

/** Keeps the lines of the message. `isExplained`: a cause says what the database has answered. */
export const redacted = (message: string, isExplained: boolean): string => {
  const text = splitAtStatement(message) ? partsOfMessage(message, isExplained).headline : withoutArguments(message);
  return withoutValues(text.length > 2 * END_LENGTH ? `${text.slice(0, END_LENGTH)}…${text.slice(-END_LENGTH)}` : text);
};

const withoutArguments = (message: string): string => {
  const [first = ""] = message.split("\n", 1);
  const [command] = COMMAND.exec(first) ?? [];
  if (command !== undefined) return command + message.slice(first.length);
  // Prisma shows the call and its arguments between its heading and its complaint.
  if (/Invalid \S*`.*` ?\S* ?invocation/.test(message.slice(0, END_LENGTH))) {
    return stripVTControlCharacters(message).replace(/\n[ +?→{}].*/g, "");
  }
  return message.replace(/\nparams: .*/s, "");
};

/** Each has a group for the text before the value. The databases don't escape a quote inside a value. */
const QUOTED_VALUES: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  // PostgreSQL
  [/((?:invalid input \w+ for [\w ."]{1,80}|out of range|malformed \w+ literal): )"(?:.*"|.*)/gs, '$1"…"'],
  [/(value )".*"(?= is out of range)/g, '$1"…"'],
  [/(Key \(.{1,200}?\)=|Failing row contains )\((?:.*\)(?= already | is | conflicts |\.)|.*)/gs, "$1(…)"],
  // MySQL
  [/(Duplicate entry |ncorrect \w+ value: )'.*'(?= for (?:key|column|function) )/gs, "$1'…'"],
  [/(Truncated incorrect \w+ value: )'.*'/gs, "$1'…'"],
  [/(syntax to use near '[^'"]{0,80})['"].*'(?= at line )/gs, "$1'…'"],
  // TypeORM
  [/(any entity of type \S+ matching: [[{]?).*/gs, "$1"],
  // fetch
  [/(Headers\.\w+: )".*"(?= is an invalid header value)/gs, '$1"…"'],
  [/(parse URL from )\/.*/g, "$1…"],
];

/** Of a URL, only the host stays. The rest may be a secret, as in the address of a webhook. */
export const withoutValues = (text: string): string =>
  QUOTED_VALUES.reduce((rest, [pattern, mask]) => rest.replace(pattern, mask), withoutSecrets(text)).replace(
    /(?<=:\/\/)(?:[^\s/]*@)?([^\s/?#"']*)(?:[^\s"]*[^\s"'.,:;)])?|\?[^\s=]+=[^\s"']*/g,
    "$1",
  );

/** A field with the usual name of a secret, as `inspect` or JSON prints it, or as a header of a request. */
const SECRET_FIELD =
  /((?:password|passwd|pwd|passphrase|\bpass|secret|token|(?:api|access|private|secret)[_-]?key|\bauth|authorization|cookie|credentials?|signature)\\?["']?(?:: ?| => )(?:\[\s*)?)(?:(["'`])((?:Bearer|Basic) )?(?:\\.|(?!\2).)*\2|(?:Bearer|Basic) [^\s\\'"]+)/gi;

/** As in a connection string or a header. A short word after "Bearer" is prose. */
const UNQUOTED_SECRET =
  /((?:password|passwd|pwd|secret|token|api[_-]?key)=|\bBearer (?=[\w.~+/=-]{16}))[^\s&;,)\\'"]+/gi;

/** The service, too, writes `…` for a word with a digit. So a filter that was saved for such a first line still selects it. */
export const withoutSecrets = (text: string): string =>
  text
    .replace(SECRET_FIELD, (_, name, quote = "", scheme = "") => `${name}${quote}${scheme}…${quote}`)
    .replace(
      /(?<=:\/\/[^\s/:@]{0,100}:)[^\s/@]+(?=@)|(?<=[?&][\w-]{0,30}(?:token|key|secret|password|signature)=)[^\s&'"]+/gi,
      "…",
    )
    .replace(UNQUOTED_SECRET, "$1…");
