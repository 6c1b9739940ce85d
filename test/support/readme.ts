/** The README's first block, and its two halves for tests that keep a shop running. */
import { blocks, page } from "../../scripts/docs/markdown.ts";

export const readme = programsOf(page("README.md"));

/** Also takes the README of the last release. */
export function programsOf(markdown: string): Record<"whole" | "output" | "setup" | "shop", string> {
  const [code, output] = blocks(markdown).filter(({ language }) => language === "js" || language === "text");
  const whole = code?.lines.join("\n") ?? "";
  const [imports, start = "", ...steps] = whole.split("\n\n");
  const isSetup = (line: string): boolean => line.startsWith("await ");

  return {
    whole,
    output: `${output?.lines.join("\n")}\n`,
    /** Creates the table and the queues, and ends. */
    setup: [imports, start, "await pool.end();"].join("\n\n"),
    /** Places an order, and keeps consuming. It leaves the receipts on their queue. */
    shop: [imports, ...start.split("\n").filter((line) => !isSetup(line)), ...steps.slice(0, -1)].join("\n"),
  };
}
