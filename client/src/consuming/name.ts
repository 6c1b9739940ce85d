import { hostname } from "node:os";

/** The service keeps no more. */
const NAME_LENGTH = 64;

/** Names a consumer in the history. */
export const consumerHeader = (name: unknown = defaultName()): Readonly<Record<string, string>> => {
  if (typeof name !== "string" || name.trim() === "" || name.length > NAME_LENGTH || /[\p{Cc}\p{Cs}]/u.test(name)) {
    throw new TypeError(
      `name must be a string of 1 to ${NAME_LENGTH} printable characters, not ${JSON.stringify(name)}`,
    );
  }
  return { "cairn-consumer": encodeURI(name) };
};

const defaultName = (): string => {
  try {
    return `${hostname()}:${process.pid}`.slice(-NAME_LENGTH);
  } catch {
    // Deno tells the host's name only with a permission.
    return `process ${process.pid}`;
  }
};
