/**
 * The `error` of a group is also a filter, which programs and scripts keep for years. So the rule that made a name must stay as it is,
 * and a name must show which rule made it. There are two:
 *
 * - The rule of version 0.5.0, `errorOf`, has only the first line of a reason. It never returns two spaces in a row.
 * - `titleOf` also has the cause, or says that there is none. It always puts two spaces in front of that part.
 *
 * So a service of version 0.5.0 finds nothing for a title. Neither does this one for a title that has lost a space in a copy.
 */
import { oneLine } from "./error-masks.ts";
import { GAP, NO_REASON, titleOf } from "./error-titles.ts";

export const hasError = (reason: string, error: string): boolean =>
  error === (error.includes(GAP) ? titleOf(reason) : errorOf(reason));

const ERROR_LENGTH = 200;

/** A status such as `HTTP 503`, or any other word. Dots and dashes inside a word belong to it, as in a UUID or an address. */
const WORD = /((?:status|code|statusCode|HTTP|SMTP)[:=]? ?\d{3}(?![\w-]))|\w+(?:[.@+-]+\w+)*/gi;

/** The first line of a reason, with `…` for each id, number and email address. A status and the name of an error's class stay. */
export const errorOf = (reason: string): string =>
  oneLine(reason.trimStart().split("\n", 1).join())
    .replace(WORD, (word, status) => (status || !/[\d@]/.test(word) || /(Error|Exception)$/.test(word) ? word : "…"))
    .slice(0, ERROR_LENGTH)
    .trim()
    .toWellFormed() || NO_REASON;
