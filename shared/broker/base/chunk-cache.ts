/**
 * The payload chunks that a process has lately delivered from. Each lease and each recorded run of a batch would read the same chunk
 * again. A chunk never changes, so no entry is ever outdated. The cache keeps bytes, because the size of decoded messages is unknown.
 */

/** Enough for 21 of the largest chunks, or for thousands of usual ones. */
export const CHUNK_CACHE_BYTES = 8 * 1024 * 1024;

/** More than the objects of an entry take, apart from its chunk and its name. */
const ENTRY_BYTES = 512;

export class ChunkCache {
  /** The oldest first. */
  readonly #chunks = new Map<string, Uint8Array>();
  #bytes = 0;

  get(name: string): Uint8Array | undefined {
    return this.#chunks.get(name);
  }

  add(name: string, chunk: Uint8Array): void {
    if (this.#chunks.has(name)) return;
    // A copy, because the chunk may be a view of a larger buffer.
    this.#chunks.set(name, new Uint8Array(chunk));
    this.#bytes += bytesOf(name, chunk);
    for (const [oldName, oldChunk] of this.#chunks) {
      if (this.#bytes <= CHUNK_CACHE_BYTES) return;
      this.#chunks.delete(oldName);
      this.#bytes -= bytesOf(oldName, oldChunk);
    }
  }
}

const bytesOf = (name: string, chunk: Uint8Array): number => ENTRY_BYTES + 2 * name.length + chunk.length;
