import { printableLine } from "./output.ts";

/** The first row has the headings. Numbers are right-aligned. */
export const textTable = (given: readonly (readonly string[])[]): string => {
  const rows = given.map((row) => row.map(printableLine));
  const [head = [], ...body] = rows;
  const columns = head.map((_, column) => {
    const isNumber = body.every((row) => /^((at least )?\d+(\.\d+)?|-)$/.test(row[column] ?? ""));
    return { width: Math.max(...rows.map((row) => row[column]?.length ?? 0)), isNumber };
  });
  const lines = rows.map((row) =>
    columns
      .map(({ width, isNumber }, column) => {
        const cell = row[column] ?? "";
        return isNumber ? cell.padStart(width) : cell.padEnd(width);
      })
      .join("  ")
      .trimEnd(),
  );
  return `${lines.join("\n")}\n`;
};

/** `columns` has the cell of each heading. A column in which no row has a value is left out. */
export const tableOfRows = <Row>(
  rows: readonly Row[],
  columns: Readonly<Record<string, (row: Row) => string | undefined>>,
): string => {
  const used = Object.entries(columns).filter(([, cellOf]) => rows.some((row) => cellOf(row) !== undefined));
  return textTable([used.map(([name]) => name), ...rows.map((row) => used.map(([, cellOf]) => cellOf(row) ?? "-"))]);
};
