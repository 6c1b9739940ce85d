/**
 * An operator who gets no answer repeats the action, in the same dialog or in a new one. The service can tell a repetition only if it
 * is the same request with the same idempotency key. So what a call has chosen at random, or by the clock, is kept until it is answered.
 */

/** Later, the same action is more likely a new one than a repetition. */
const KEPT_MS = 15 * 60_000;

const unanswered = new Map<string, { readonly choice: unknown; readonly atMs: number }>();

/** Calls `use` with `fresh`, or with the choice of the last call with this `name` if that may have taken effect. */
export async function untilAnswered<Choice, Answer>(
  name: string,
  fresh: Choice,
  use: (choice: Choice) => Promise<Answer>,
): Promise<Answer> {
  const last = unanswered.get(name);
  const isRepetition = last !== undefined && Date.now() - last.atMs < KEPT_MS;
  const choice = isRepetition ? (last.choice as Choice) : fresh;
  unanswered.set(name, { choice, atMs: Date.now() });
  try {
    const answer = await use(choice);
    unanswered.delete(name);
    return answer;
  } catch (error) {
    // The refusal of a repetition, as for expired credentials, says nothing about the first call.
    if (!isRepetition && (error as { readonly isRefusal?: boolean }).isRefusal) unanswered.delete(name);
    throw error;
  }
}

/** `crypto.randomUUID` is missing on a page that is served over plain HTTP. */
export const newKey = (): string => crypto.getRandomValues(new BigUint64Array(2)).join("-");
