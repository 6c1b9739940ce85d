/** Reads a time such as `5m`, for the options of the command and the settings of the service. */

const unitMs: Readonly<Record<string, number>> = { s: 1e3, m: 60e3, h: 3_600e3, d: 86_400e3, w: 604_800e3 };

const TIME_PART =
  /\s*(\d{1,9}(?:\.\d+)?)\s*(?:(ms(?:ecs?)?|milliseconds?)|(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:(?:ee)?ks?)?))\s*/g;

/** Takes `5m`, `5 min`, `1.5 hours`, `1h30m` and `2w`. Undefined for other texts. */
export const millisecondsIn = (given: string): number | undefined => {
  const text = given.toLowerCase();
  if (text === "" || text.replaceAll(TIME_PART, "") !== "") return undefined;
  const parts = [...text.matchAll(TIME_PART)].map(
    ([, count, , unit = ""]) => Number(count) * (unitMs[unit.charAt(0)] ?? 1),
  );
  // Without the rounding, 1.1 hours would be a little more than 3,960 seconds.
  return Number(parts.reduce((sum, ms) => sum + ms).toFixed(3));
};

/** For options whose name has the unit: turns a time such as `5m` into a number of that unit, and keeps any other text. */
export const inUnit = (text: string, unit: "seconds" | "ms"): string => {
  const ms = millisecondsIn(text);
  return ms === undefined ? text : String(Math.ceil(unit === "ms" ? ms : ms / 1_000));
};
