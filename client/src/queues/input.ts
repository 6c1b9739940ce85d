/**
 * What a queue or an exchange can send besides its bodies' type `T`. `Accepted` is the input of its schema, and `Named` is that input
 * if the program has given it as a type argument.
 *
 * A program may send the schema's output, such as the body of a job that it has received. So the input is inferred only if the
 * schema would refuse that output. An input of the type `unknown` is ignored, because any body would then compile.
 */
export type OtherInput<T, Named, Accepted> = unknown extends Accepted
  ? never
  : [Accepted] extends [T]
    ? never
    : unknown extends Named
      ? UnlessSendable<T, Accepted>
      : Named;

type UnlessSendable<T, Accepted> = [T] extends [Accepted] ? never : [AsJson<T>] extends [Accepted] ? never : Accepted;

/** The schema checks the JSON form of a body. */
type AsJson<T> = T extends { toJSON(): infer Json }
  ? Json
  : T extends string | number | boolean
    ? T
    : T extends readonly [unknown, ...unknown[]]
      ? FieldsAsJson<T>
      : T extends readonly (infer Element)[]
        ? AsJson<Element>[]
        : FieldsAsJson<T>;

type FieldsAsJson<T> = { -readonly [Key in keyof T]: AsJson<T[Key]> };
