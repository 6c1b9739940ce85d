/**
 * A store has one number, its format. A version refuses a store whose format is newer than its own, and raises an older one before it
 * writes, which changes no other record. Rules: `docs/internals/data-model.md`.
 */
import { Unavailable } from "./refusal.ts";

/** Of a store without a record of its format. */
export const FIRST_FORMAT = 1;

/** The twelve formats before this one have stored the numbers 1 to 6. */
export const FORMAT = 13;

/** Nothing is wrong with the call, and it succeeds once a newer version serves it. */
export class NewerFormat extends Unavailable {
  constructor(format: number) {
    super(
      `the store has format ${format}, and this version of Cairn knows only formats up to ${FORMAT}: install the newer version that has used the store, or restore a backup from before that upgrade`,
    );
  }
}
