import type { Queue } from "../../../client/src/index.ts";

/** A body whose bytes are ready when the test says so, as those of a file are, or the verdict of an asynchronous schema. */
export function heldBody(word: string) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const blob = new Blob([word]);
  const read = blob.arrayBuffer.bind(blob);
  return { body: Object.assign(blob, { arrayBuffer: () => promise.then(read) }), release: () => resolve() };
}

/** The bodies of a queue's messages, with bytes as text. */
export const textsOn = async ({ queue }: { queue: Queue }) =>
  (await Array.fromAsync(queue.messages())).map(({ body }) =>
    body instanceof Uint8Array ? String(Buffer.from(body)) : body,
  );
