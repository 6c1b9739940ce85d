/** The spellings of a cron expression. Timers store five plain fields, or an interval such as `@every 30s`. */

const MACROS: ReadonlyMap<string, string> = new Map([
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
  ["@monthly", "0 0 1 * *"],
  ["@weekly", "0 0 * * 0"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@hourly", "0 * * * *"],
]);

const FIVE_FIELDS = "five fields (minute, hour, day of the month, month, day of the week)";
const BY_NAME = "name the days of the week, as in MON-FRI, because 1 is Sunday there and Monday here";

/** Undefined for five fields. With its eight digits, an interval is shorter than a timer's longest life. */
export const intervalMsOf = (expression: string): number | undefined =>
  /^@every [1-9]\d{0,7}s$/.test(expression) ? 1000 * Number(expression.slice("@every ".length, -1)) : undefined;

/** Translates macros, a field of seconds and steps such as `5/15`. It doesn't check the values of the five fields. */
export const plainCron = (given: string): string | { readonly fault: string } => {
  const text = given.trim();
  if (intervalMsOf(text) !== undefined) return text;
  if (text.startsWith("@")) {
    const fault = `has an unknown macro: use one of ${[...MACROS.keys()].join(", ")}, an interval in seconds such as "@every 30s", or ${FIVE_FIELDS}, as in "*/5 * * * *"`;
    return MACROS.get(text.toLowerCase()) ?? { fault };
  }
  const all = text.split(/\s+/);
  const fault = faultOf(all);
  if (fault !== undefined) return { fault };
  const plain = (all.length === 5 ? all : all.slice(1, 6)).map(withRanges).join(" ");
  // A timer keeps its due time only while its text stays the same, white space included.
  return plain === all.join(" ") ? text : plain;
};

const faultOf = (fields: readonly string[]): string | undefined => {
  const [seconds = "", , hour, day, month, weekday = "", year = "*"] = fields;
  if (fields.length < 5 || fields.length > 7 || fields.some((field) => field.includes(":"))) {
    return `must have ${FIVE_FIELDS}, as in "0 3 * * *"`;
  }
  if (fields.length === 5) return undefined;
  // Read with seconds first, EventBridge's daily `0 10 * * ? *` would fire each hour.
  if (hour === "?" || month === "?") {
    return `ends with a year, as in EventBridge: give only the first ${FIVE_FIELDS}, and ${BY_NAME}`;
  }
  if (year !== "*" || /^\d{4}/.test(weekday)) return `can't have a year: give ${FIVE_FIELDS}`;
  if (!/^00?$/.test(seconds)) {
    return `has seconds other than 0 in its first field, but timers count in minutes: give ${FIVE_FIELDS}, as in "${fields.slice(1, 6).join(" ")}"`;
  }
  const mayBeQuartz = day === "?" || fields.length === 7;
  return mayBeQuartz && /(^|[,-])\d/.test(weekday) ? `is ambiguous in the form of Quartz: ${BY_NAME}` : undefined;
};

const LAST_VALUES = [59, 23, 31, 12, 6];

/** `5/15` means `5-59/15`. From the first minute or hour, a step becomes a wildcard, which daylight saving time doesn't affect. */
const withRanges = (field: string, index: number): string =>
  field.replaceAll(/(?<=^|,)(\d*|[a-z]{3})(?=\/)/gi, (start) =>
    start === "" || (index < 2 && Number(start) === 0) ? "*" : `${start}-${LAST_VALUES[index]}`,
  );
