/**
 * What arrives if a `T` is sent without a schema: a `Date`, and any other value with `toJSON`, becomes what that method returns. A type
 * without such values stays as it is.
 *
 * @hidden The guide to bodies describes it, because its definition would tell a reader nothing.
 */
export type Received<T> = [T] extends [Converted<T>] ? T : Converted<T>;

/** `T`, if a send may take it besides what arrives. */
export type Unconverted<T> = [T] extends [Converted<T>] ? never : T;

/** An array is written out, because the compiler would expand a mapped one at once, and a recursive type without end. */
type Converted<T> = T extends string | number | boolean | ArrayBufferView | ((...given: never) => unknown)
  ? T
  : T extends { toJSON(): infer Json }
    ? Json
    : T extends readonly [unknown, ...unknown[]]
      ? Fields<T>
      : T extends (infer Item)[]
        ? Converted<Item>[]
        : T extends readonly (infer Item)[]
          ? readonly Converted<Item>[]
          : T extends object
            ? Fields<T>
            : T;

type Fields<T> = { [Key in keyof T]: Converted<T[Key]> };
