/**
 * `JSON.stringify` damages some values without an error: a `Buffer` becomes an object with numbers, and a `Map` becomes `{}`. So the
 * client first copies a value into plain data, and refuses whatever would be lost. A `toJSON` decides what is sent, so a `Date` travels as
 * its text. Each getter and each `toJSON` runs once.
 *
 * The copy also counts a lower bound of the text's length, and stops at the limit, because the text of a huge value may not fit into
 * memory. An error names the field and never the value, which may be secret.
 */
import { isBoxedPrimitive, isDate } from "node:util/types";

export interface Subject {
  readonly root: "body" | "result" | "progress";
  readonly mostBytes: number;
  tooLarge(): Error;
}

/** Undefined for `undefined`. Throws a `TypeError` if JSON would lose data, and the subject's error if the text is too large. */
export const stringify = (whole: unknown, subject: Subject): string | undefined => {
  const text: string | undefined = JSON.stringify(new Copy(subject).of(whole, ""));
  if (text !== undefined && Buffer.byteLength(text) > subject.mostBytes) throw subject.tooLarge();
  return text;
};

/** Unlike `instanceof`, this also knows the objects of another realm, such as Jest's. */
export const kindOf = (value: unknown): string => {
  const text = Object.prototype.toString.call(value);
  return text === "[object Object]" ? "Object" : text.slice("[object ".length, -1);
};

/** A number is an index of an array. */
type Key = string | number;

class Copy {
  readonly #subject: Subject;
  /** The objects around the present value, from the outermost, and the key of each. */
  readonly #holders: object[] = [];
  readonly #keys: Key[] = [];
  #leastBytes = 0;

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  of(given: unknown, key: Key): unknown {
    const value = hasToJson(given) ? this.#converted(given, key) : given;
    switch (typeof value) {
      case "string":
        this.#count(value.length);
        return value;
      case "boolean":
        return value;
      case "number":
        return Number.isFinite(value) ? value : this.#refuse(String(value), key);
      case "undefined":
        // An absent field reads as undefined, too. In an array it would become null.
        return typeof key === "string" ? value : this.#refuse("undefined", key, "write null, or filter it out");
      case "object":
        return value === null ? value : this.#ofObject(value, key);
      default:
        return this.#refuse(typeof value === "bigint" ? "BigInt" : typeof value, key);
    }
  }

  #converted(given: WithToJson, key: Key): unknown {
    // Its `toJSON` would take at least eight bytes of memory for each of its own.
    if (Buffer.isBuffer(given)) this.#refuse("Buffer", key, 'write its toString("base64")');
    const json = given.toJSON(String(key));
    return json === null && isDate(given) ? this.#refuse("invalid Date", key, "give a valid one, or null") : json;
  }

  #ofObject(value: object, key: Key): unknown {
    const isArray = Array.isArray(value);
    if (!isArray && Object.getPrototypeOf(value) !== Object.prototype) {
      if (isBoxedPrimitive(value)) return this.of(value.valueOf(), key);
      if (isRawJson(value)) return value;
      const loss = lossOf(value);
      if (loss !== undefined) this.#refuse(loss.what, key, loss.advice);
    }
    if (this.#holders.includes(value)) this.#refuse("circular reference", key, "leave it out");
    this.#holders.push(value);
    this.#keys.push(key);
    const copy = isArray ? this.#ofItems(value) : this.#ofFields(value);
    this.#holders.pop();
    this.#keys.pop();
    return copy;
  }

  #ofItems(items: readonly unknown[]): unknown[] {
    this.#count(items.length);
    const copy: unknown[] = [];
    for (let index = 0; index < items.length; index++) copy.push(this.of(items[index], index));
    return copy;
  }

  #ofFields(fields: object): object {
    const copy: Record<string, unknown> = { ...fields };
    for (const name of Object.keys(copy)) {
      const value = this.of(copy[name], name);
      if (value !== undefined) this.#count(name.length);
      copy[name] = value;
    }
    return copy;
  }

  #count(bytes: number): void {
    this.#leastBytes += bytes;
    if (this.#leastBytes > this.#subject.mostBytes) throw this.#subject.tooLarge();
  }

  #refuse(what: string, key: Key, advice = CONVERT): never {
    const { root } = this.#subject;
    const path = [...this.#keys, key].slice(1).map(stepOf).join("");
    const orSchema =
      root === "body" && advice === CONVERT ? ", or give the queue the options schema and serialize" : "";
    throw new TypeError(`JSON would lose the ${what} in ${root}${path}: ${advice}${orSchema}`);
  }
}

const CONVERT = "convert it to a string, a number, an array or a plain object";

/** Hides the names that look like data, such as an address. */
const stepOf = (key: Key): string =>
  typeof key === "number" ? "[]" : /^[a-z_]\w{0,29}$/i.test(key) ? `.${key}` : ".*";

interface WithToJson {
  toJSON(key: string): unknown;
}

/** Some programs give `BigInt.prototype` that method. */
const hasToJson = (value: unknown): value is WithToJson =>
  (typeof value === "object" || typeof value === "bigint" || typeof value === "function") &&
  typeof (value as Partial<WithToJson> | null)?.toJSON === "function";

const isRawJson = (value: object): boolean =>
  (JSON as { isRawJSON?(value: object): boolean }).isRawJSON?.(value) === true;

interface Loss {
  readonly what: string;
  readonly advice?: string;
}

/** For an instance without `toJSON`, of which JSON writes only the enumerable fields. */
const lossOf = (value: object): Loss | undefined => {
  const what = kindOf(value);
  if (what.endsWith("Promise")) return { what, advice: "await it" };
  if (ArrayBuffer.isView(value) || /^(Weak)?(Map|Set)$/.test(what)) return { what };
  const names = Object.keys(value);
  if (what === "Error" && !names.includes("message")) return { what, advice: "take its message" };
  if (what !== "Object" && names.length === 0) return { what };
  const prototype: object | null = Object.getPrototypeOf(value);
  const hasOnlyHiddenFields = names.length === 0 && Reflect.ownKeys(value).length > 0;
  if (prototype === null || !(hasOnlyHiddenFields || hasPrivateFields(prototype))) return undefined;
  return {
    what: `private fields of the ${prototype.constructor?.name || "object"}`,
    advice: "give its class a method toJSON(), or copy its data into a plain object",
  };
};

/** Only the source of a class shows its private fields. This finds their use, but no call of a private method. */
const PRIVATE_FIELD = /\bthis\.(#[\w$]+)(?![\w$(])/g;
/** What TypeScript, esbuild, Babel and SWC write for older runtimes. */
const COMPILED_PRIVATE_FIELD = /\b_\w+\.set\(this,|private_?(field_?)?get\d*\(/i;

const privateFields = new WeakMap<object, boolean>();

/** A use alone may be in a comment or a string, and a static field holds no data of an instance. */
const declaresField = (source: string, name: string): boolean =>
  new RegExp(`(?<!\\.|static )${name.replaceAll("$", "\\$")}(?![\\w$])`).test(source);

const hasPrivateFields = (prototype: object): boolean => {
  const known = privateFields.get(prototype);
  if (known !== undefined) return known;
  const { constructor: type } = prototype;
  const source = typeof type === "function" ? Function.prototype.toString.call(type) : "";
  const parent: object | null = Object.getPrototypeOf(prototype);
  const hasThem =
    [...source.matchAll(PRIVATE_FIELD)].some(([, name = ""]) => declaresField(source, name)) ||
    COMPILED_PRIVATE_FIELD.test(source) ||
    (parent !== null && hasPrivateFields(parent));
  privateFields.set(prototype, hasThem);
  return hasThem;
};
