import type { IncomingMessage } from "node:http";
import { finished } from "node:stream/promises";

/** The body, or undefined as soon as it exceeds `maxBytes`. */
export async function readBody(request: IncomingMessage, maxBytes: number): Promise<Buffer | undefined> {
  if (Number(request.headers["content-length"] ?? 0) > maxBytes) return undefined;
  const chunks: Buffer[] = [];
  let length = 0;
  return new Promise((resolve, reject) => {
    const collect = (data: Buffer | string): void => {
      // A middleware may have called `setEncoding`.
      const chunk = typeof data === "string" ? Buffer.from(data, request.readableEncoding ?? "utf8") : data;
      length += chunk.length;
      if (length <= maxBytes) return void chunks.push(chunk);
      chunks.length = 0;
      request.off("data", collect).pause();
      resolve(undefined);
    };
    const onClose = (): void => {
      if (!request.readableEnded) reject(new Error("the caller has closed the connection"));
    };
    if (request.destroyed) onClose();
    request
      .on("data", collect)
      .on("end", () => resolve(Buffer.concat(chunks)))
      // In HTTP/2, the stream of an aborted request ends like a complete one.
      .on("aborted", onClose)
      .on("close", onClose)
      .resume();
  });
}

/** Reads the rest of a refused body for a while: if the connection closed while the client sends, it would lose the response. */
export async function drain(request: IncomingMessage, timeoutMs: number): Promise<void> {
  if (request.complete) return;
  request.resume();
  await finished(request, { signal: AbortSignal.timeout(timeoutMs) }).catch(() => {});
}
