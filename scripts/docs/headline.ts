import { page, section, tableRows } from "./markdown.ts";

const HEADING = "Speed and price";

/** The README repeats these figures of the reference. */
export function* wrongFigures(readme: string): Iterable<readonly [at: string, mistake: string]> {
  const [performance, cost] = [page("docs/reference/performance.md"), page("docs/reference/cost.md")];
  const measured = tableRows(performance).map(String);
  for (const row of tableRows(section(readme, HEADING))) {
    if (!measured.includes(String(row))) yield [`## ${HEADING}`, `the reference has no row "${row.join(" | ")}"`];
  }
  const costRow = (name: string): readonly string[] => tableRows(cost).find(([first]) => first?.includes(name)) ?? [];
  const [, ofOne, , , ofHundred] = costRow("the recommended way");
  const prices = [`between $${ofHundred} and $${ofOne}`, `costs $${costRow("with the defaults")[1]} a month`];
  for (const text of prices) {
    if (!readme.includes(text)) yield [`## ${HEADING}`, `by the reference, this section must say "${text}"`];
  }
}
