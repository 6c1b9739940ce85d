/**
 * The token of a lease has eight random bytes, and then four with the time at which its delivery began.
 * The four bytes count milliseconds, and wrap every 49 days.
 */

export const TOKEN_RANDOM_BYTES = 8;

const TOKEN_LENGTH = 16;
const WRAP_MS = 2 ** 32;
/** Far more than the clocks of two processes differ. */
const SKEW_MS = 3_600_000;

export const leaseToken = (random: Uint8Array, nowMs: number): string => {
  const time = Buffer.alloc(4);
  time.writeUInt32BE(Math.floor(nowMs) % WRAP_MS);
  return Buffer.concat([random, time]).toString("base64url");
};

/** When the delivery began, or undefined for a stored token without that time. `laterMs` is any time in the 49 days after that, such as now. */
export const leasedAtMs = (token: string, laterMs: number): number | undefined => {
  if (token.length < TOKEN_LENGTH) return undefined;
  const wrappedMs = Buffer.from(token, "base64url").readUInt32BE(TOKEN_RANDOM_BYTES);
  return wrappedMs + Math.floor((laterMs + SKEW_MS - wrappedMs) / WRAP_MS) * WRAP_MS;
};

/** What a cancel makes of the token of a running job. No acquire makes a token of this length. */
export const cancelledToken = (token: string): string => `${token}-`;
