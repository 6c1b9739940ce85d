/** The README's program with the changes that the README shows, and its two halves for tests that keep a shop running. */
import { blocks, page } from "../../scripts/docs/markdown.ts";

export const readme = programsOf(page("README.md"));

/** Also takes the README of the last release, whose program needs no change. */
export function programsOf(
  markdown: string,
): Record<"printed" | "onPostgres" | "whole" | "output" | "setup" | "shop", string> {
  const all = (wanted: string) =>
    blocks(markdown).flatMap(({ language, lines }) => (language === wanted ? [lines] : []));
  const printed = (all("js")[0] ?? all("ts")[0])?.join("\n") ?? "";
  const whole = all("diff").reduce(changed, printed).replace('"http://127.0.0.1:8080"', "process.env.CAIRN_URL");
  const asJavaScript = whole.replaceAll(/queue<.*?>/g, "queue");
  const [imports, start = "", ...steps] = asJavaScript.split("\n\n");
  const withoutSetup = start.replaceAll(/^await .*|\.declare\(\)/gm, "");
  const closing = [...whole.matchAll(/^await (\w+)\.(?:stop|end)\(\);$/gm)].flatMap(([line, name]) =>
    new RegExp(`const (\\{ )?${name}\\b`).test(start) ? [line] : [],
  );

  return {
    /** On PGlite, with the service inside the program. */
    printed,
    /** After the first change, which brings a real PostgreSQL. */
    onPostgres: changed(printed, all("diff")[0] ?? []),
    /** After all changes: on a real PostgreSQL, and on the service at `CAIRN_URL`. So are `setup` and `shop`, which are JavaScript. */
    whole,
    /** The last block of text, because that of `npm run crash` comes first. */
    output: `${all("text").at(-1)?.join("\n")}\n`,
    /** Creates the table and the queues, and ends. */
    setup: [imports, start, ...closing].join("\n\n"),
    /** Places an order, and keeps consuming. It leaves the receipts on their queue. */
    shop: [imports, withoutSetup, ...steps.slice(0, -1)].join("\n"),
  };
}

/** Deletes each line with a minus. A line with a plus takes the place of the one that was deleted last. */
function changed(program: string, diff: readonly string[]): string {
  const lines = program.split("\n");
  let at = 0;
  for (const line of diff) {
    if (line.startsWith("+")) lines.splice(at++, 0, line.slice(1));
    else {
      at = lines.indexOf(line.slice(1));
      if (at < 0) throw new Error(`the README changes a line that its program doesn't have: ${line}`);
      lines.splice(at, 1);
    }
  }
  return lines.join("\n");
}
