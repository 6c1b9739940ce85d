import { page, tableRows } from "./markdown.ts";

/** The README repeats these figures of the reference. */
export function* wrongFigures(readme: string): Iterable<readonly [at: string, mistake: string]> {
  const [performance, cost] = [page("docs/reference/performance.md"), page("docs/reference/cost.md")];
  const rates = tableRows(performance);
  const [, , rate, ratio] = rates[rates.findIndex(([work]) => work?.startsWith("the README's example")) + 1] ?? [];
  const costOf = (name: string, column: number): string | undefined =>
    tableRows(cost)
      .find(([first]) => first?.includes(name))
      ?.at(column);
  const wanted = [
    `handles ${rate?.replace(" a second", "")} orders a second`,
    `is ${ratio} × pg-boss`,
    `would cost ${/\$[\d.]+(?= a million)/.exec(performance)?.[0]},`,
    `cost about $${Math.round(Number(costOf("each handler sends a message", -1)))}.`,
    `costs $${costOf("with the defaults", 1)} a month`,
    `adds about ${/\$\d+(?= a month\. So does)/.exec(cost)?.[0]}.`,
  ];
  for (const text of wanted) {
    if (!readme.includes(text)) yield ["We recommend", `by the reference, this section must say "${text}"`];
  }
}
