/**
 * The default of `onError`. The errors of HTTP clients carry their whole request, with its credentials, and a message can have
 * megabytes. So the log gets a copy with the message, the stack, the causes and the simple fields. That copy is still an `Error`, because
 * platforms and error trackers treat those specially.
 */
import type { Message } from "./message.ts";
import { withoutSecrets } from "./redact.ts";

/** A long text keeps so many characters at each end. The frames of a stack, and the cause in Prisma's messages, come last. */
const END_LENGTH = 2_000;
/** For an error, its causes and their lists together. */
const FIELDS_MAX = 100;

/** Names the job in JSON, so that a key with a line break can't forge a line of the log. */
export const jobNameOf = ({ queue, messageId, key, deliveryCount }: Message): string =>
  JSON.stringify({ queue, messageId, key, attempt: deliveryCount });

export const printError = (error: unknown, message?: Message): void => {
  if (message === undefined) console.error(printable(error));
  else console.error("Error in the job %s:", jobNameOf(message), printable(error));
};

const printable = (thrown: unknown): unknown => {
  let fieldsLeft = FIELDS_MAX;
  const copyOf = (value: unknown): unknown => {
    if (typeof value === "string") return shortened(value);
    if (!isObject(value)) return value;
    const copy = emptyCopyOf(value);
    for (const name of new Set(["cause", "errors", ...Object.keys(value)])) {
      const field = value[name];
      if (field === undefined || name in copy || fieldsLeft-- <= 0) continue;
      const isExplaining = Array.isArray(value) || EXPLAINING.includes(name);
      const shown = isObject(field) && !isExplaining ? "[not shown]" : field;
      Object.assign(copy, { [name]: isSecret(name) ? "…" : copyOf(shown) });
    }
    return copy;
  };
  try {
    return copyOf(thrown);
  } catch {
    // Reading a property can throw, too.
    return "an error that can't be described";
  }
};

/** Of all fields with an object, only these are printed. Prisma has its details in `meta`, and a validation in `issues` and their `path`. */
const EXPLAINING: readonly string[] = ["cause", "error", "errors", "issues", "meta", "path"];

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> => Object(value) === value;

const isSecret = (name: string): boolean => withoutSecrets(`${name}: ''`).includes("…");

const emptyCopyOf = (value: Readonly<Record<string, unknown>>): object => {
  const { name, message, stack } = value;
  if (typeof stack !== "string") return Array.isArray(value) ? [] : {};
  // Sequelize takes its stack from an error without a message.
  const whole = stack.includes(String(message)) ? stack : `${name}: ${message}\n${stack}`;
  const copy = Object.assign(new Error(shortened(String(message))), { stack: shortened(whole) });
  return Object.defineProperty(copy, "name", { value: name });
};

const shortened = (text: string): string => {
  // Secrets are hidden in a wider part, so that the cut separates none from its name.
  const clean = withoutSecrets(endsOf(text, 4 * END_LENGTH));
  return endsOf(clean, END_LENGTH);
};

const endsOf = (text: string, length: number): string =>
  text.length > 2 * length ? `${text.slice(0, length)} [shortened] ${text.slice(-length)}` : text;
