/** Calls that have gone. The compiler refuses them, and this tells a program in JavaScript what to write instead. */
export const removed = (call: string, instead: string) => (): never => {
  throw new TypeError(`${call}() has been removed: ${instead}`);
};
