/** A line of a table in Markdown. Without cells, it is the line below the head. */
export const lineOf = (widths: readonly number[], cells?: readonly string[]): string =>
  `| ${widths.map((width, i) => (cells === undefined ? "-".repeat(width) : (cells[i] ?? "").padEnd(width))).join(" | ")} |`;
