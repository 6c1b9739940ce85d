/** Work that outlives its transaction. */
import { unwrapped } from "../../../client/src/causes.ts";

export const failure = new Error("no milk");

export const fail = (): Promise<never> => Promise.reject(failure);

/** The words of the fence, or those of an ORM that refuses first. */
export const ENDED = /has ended|already|has been called|other code has run|rolling back|Transaction API error/;

/** The messages of an error and of those that it wraps. */
export const reasonOf = async (running: PromiseLike<unknown>): Promise<string> =>
  running.then(
    () => "no error",
    (error) => String(unwrapped(error).map(({ message }) => message)),
  );

/** A branch of a failed `Promise.all`, which goes on when the test says so. */
export function straggler() {
  const resumed = Promise.withResolvers<void>();
  let reason: Promise<string> | undefined;
  return {
    failBeside(branch: () => unknown): Promise<never> {
      reason = reasonOf(resumed.promise.then(branch));
      return fail();
    },
    /** Resolves to the reason of the branch's failure. */
    resume(): Promise<string> | undefined {
      resumed.resolve();
      return reason;
    },
  };
}
