/**
 * How long a handler may run, and how long its job waits after a failure. The client's consumers apply this policy themselves. The
 * service applies it to push, and for consumers in other languages. So both share this file, and it imports nothing.
 */

export const LONGEST_BACK_OFF_SECONDS = 3_600;
/** The default time limit of a handler. */
export const HANDLER_TIMEOUT_SECONDS = 900;

/** How long a message waits after a delivery has failed, before its jitter. */
export const fullBackOffSeconds = (deliveryCount: number): number =>
  Math.min(2 ** (deliveryCount - 1), LONGEST_BACK_OFF_SECONDS);

/** How long a message waits after a delivery has failed. */
export const backOffSeconds = (deliveryCount: number, random = Math.random): number =>
  withJitter(fullBackOffSeconds(deliveryCount), random);

/**
 * Shortens a default delay by up to a quarter, so that the jobs of an outage don't all return together. The service takes only whole
 * seconds, so a delay below 4 s stays as it is. `random` returns a number from 0 to below 1.
 */
export const withJitter = (seconds: number, random = Math.random): number => {
  const most = Math.floor(seconds / 4);
  return most === 0 ? seconds : seconds - Math.floor(random() * (most + 1));
};
