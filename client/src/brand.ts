/** A process may have several copies of this package, as bundlers and monorepos make them. These functions let them work as one. */

/** Makes `instanceof` recognize the objects of each copy's class. Subclasses keep the usual test. */
export const brand = (type: { readonly prototype: object }, name: string): void => {
  const mark = Symbol.for(`cairn-client.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      return this === type ? Object(value)[mark] === true : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
};

/** The value that the first copy has given for this name. */
export const sharedByCopies = <T>(name: string, value: T): T => {
  const key = Symbol.for(`cairn-client.${name}`);
  if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value });
  return Reflect.get(globalThis, key);
};
