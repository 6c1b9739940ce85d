import * as limits from "../../shared/domain/limits.ts";

/** In bytes or seconds. */
const units: Readonly<Record<string, number>> = {
  "": 1,
  KiB: 1024,
  MiB: 1024 * 1024,
  MB: 1_000_000,
  s: 1,
  hour: 3_600,
  hours: 3_600,
  days: 86_400,
  years: 365 * 86_400,
};

/** Each item of the page of limits must have the value of the constant that it names. */
export function* wrongLimits(text: string): Iterable<readonly [at: string, mistake: string]> {
  const values = new Map<string, unknown>(Object.entries(limits));
  for (const line of text.match(/^- .*/gm) ?? []) {
    const [, said = "", name = "at the end of this line"] = /: ([^:]+) \(`(\w+)`\)$/.exec(line) ?? [];
    const [number = "", unit = ""] = said.replaceAll(",", "").split(" ");
    const value = Number(number) * Number(units[unit]) * (name.endsWith("_MS") ? 1_000 : 1);
    if (!values.has(name)) yield [line, `shared/domain/limits.ts has no constant ${name}`];
    else if (Math.round(value) !== values.get(name)) yield [line, `${name} is ${values.get(name)}`];
  }
}
