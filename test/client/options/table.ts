/**
 * The tests of this folder give each option of the client a value other than its default, on each path that takes it, and look for
 * the effect. Each type of options has a table with one row for each option. The compiler refuses a table that lacks a row, so a new
 * option needs a test before `npm run check` passes.
 */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";

/** Unlike `keyof`, this has the names of all members of a union. */
type NameOf<Options> = Options extends unknown ? keyof Options : never;

export type Table<Options, Row> = Readonly<Record<NameOf<Options>, Row>>;

/** Each row gives its option, and any others that this one needs. */
export type Values<Options> = { readonly [Name in keyof Options]-?: Options & Required<Pick<Options, Name>> };

/** Stands in place of a row: the file in `test/client/` that tests the option. */
export type Elsewhere = `${string}.test.ts`;

export const rowsOf = <Row>(table: Readonly<Record<string, Row | Elsewhere>>): (readonly [string, Row])[] =>
  Object.entries(table).filter((entry): entry is [string, Row] => typeof entry[1] !== "string");

/** Adds a test that fails if a file of the table is gone, or no longer mentions its option. */
export function checkOtherFiles(title: string, table: Readonly<Record<string, unknown>>): void {
  it(`${title}: the other options occur in the files that the table names`, () => {
    const others = Object.entries(table).filter(([, row]) => typeof row === "string");
    const textOf = (file: unknown): string => readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
    expect(others.filter(([option, file]) => !textOf(file).includes(option))).toEqual([]);
  });
}
