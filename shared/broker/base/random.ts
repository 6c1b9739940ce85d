/** Random ids. Asking the generator costs about as much as reading a record, and a transaction needs several ids. So it is asked for many at once. */
import { randomBytes } from "node:crypto";

const POOL_BYTES = 4_096;

let unused: Buffer = Buffer.alloc(0);

/** An object, so that a simulation can replace its method. */
export const random = {
  bytes(size: number): Buffer {
    if (unused.length < size) unused = randomBytes(Math.max(size, POOL_BYTES));
    const taken = unused.subarray(0, size);
    unused = unused.subarray(size);
    return taken;
  },
};

export const randomId = (bytes: number): string => random.bytes(bytes).toString("base64url");
