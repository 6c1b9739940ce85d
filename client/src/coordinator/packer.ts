import type { MessageInput } from "../api.ts";
import { isCode, isRefusal, isUnavailable } from "../errors.ts";
import type { Connection } from "../http/connection.ts";
import { type Addressed, prefixOf, type Work } from "./branch.ts";
import { Crowd } from "./crowd.ts";
import { Pack } from "./pack.ts";

/** How long nothing is packed after the service has said that it has no packs. It may be upgraded in that time. */
const UNSUPPORTED_MS = 600_000;
/** The same after a pack has failed. If one part was the cause, it then fails alone. */
const FAILED_MS = 60_000;
/** The same after a pack was too large or invalid. While the work stays like that, each pack is a wasted call. */
const UNFIT_MS = 1_000;

/** The fields with which Cairn stores each message, in the given order, and may deliver it in any. */
const PLAIN_FIELDS: ReadonlySet<string> = new Set<keyof MessageInput>([
  "body",
  "bodyEncoding",
  "contentType",
  "messageId",
  "correlationId",
  "replyTo",
  "headers",
  "deliveryMode",
  "ttlSeconds",
  "delaySeconds",
]);

/** What a branch is called in Cairn and in its commit record. */
export interface Name {
  readonly gtrid: string;
  readonly pack?: Pack | undefined;
}

/** A branch that may become a part of a pack. */
export interface Candidate {
  readonly gtrid: string;
  readonly work: Work;
  /** Called before Cairn can know the branch by this name. */
  readonly rename: (name: Name) => void;
}

/** Chooses the branches that share a pack, and prepares them. */
export class Packer {
  readonly crowd = new Crowd();
  readonly #connection: Connection;
  readonly #stopping: AbortSignal;
  #pausedUntilMs = 0;

  constructor(connection: Connection, stopping: AbortSignal) {
    this.#connection = connection;
    this.#stopping = stopping;
  }

  takes({ accepted, sent, timers = [] }: Work): boolean {
    return Date.now() >= this.#pausedUntilMs && timers.length === 0 && accepted.length <= 1 && sent.every(isPlain);
  }

  /** Those that fit one pack: none, or at least two. */
  choose(candidates: readonly Candidate[]): readonly Candidate[] {
    // The prefix says which database recovers a branch, and `adopt()` changes it.
    const prefix = prefixOf(candidates[0]?.gtrid ?? "");
    const chosen = candidates.filter(({ gtrid }) => prefixOf(gtrid) === prefix);
    return chosen.length > 1 ? chosen : [];
  }

  /**
   * False after a refusal: the branches then have their own gtrids again, and each gets its own answer. If an earlier attempt has
   * stored the pack all the same, no commit record ever names its parts, and recovery rolls them back.
   */
  async prepare(parts: readonly Candidate[]): Promise<boolean> {
    const works = parts.map(({ work }) => work);
    const pack = new Pack(this.#connection, this.#stopping, (parts[0] as Candidate).gtrid, works);
    for (const [number, { rename }] of parts.entries()) rename({ gtrid: pack.gtridOfPart(number), pack });
    try {
      await pack.prepare();
      return true;
    } catch (error) {
      this.#pausedUntilMs = Math.max(this.#pausedUntilMs, Date.now() + pauseAfter(error));
      // With another outcome, an earlier attempt has stored the parts, so they keep their names.
      if (!isRefusal(error) || isUnavailable(error) || isCode(error, "other-outcome")) throw error;
      for (const { gtrid, rename } of parts) rename({ gtrid });
      return false;
    }
  }
}

const isPlain = ({ target, message }: Addressed): boolean =>
  "queue" in target && Object.entries(message).every(([name, value]) => value === undefined || PLAIN_FIELDS.has(name));

/** Other refusals, such as a missing right or a full queue, concern one part. */
const pauseAfter = (error: unknown): number => {
  if (isUnavailable(error)) return FAILED_MS;
  if (isUnsupported(error)) return UNSUPPORTED_MS;
  return isCode(error, "invalid-argument") || isCode(error, "payload-too-large") ? UNFIT_MS : 0;
};

/** The store's level is too low, or an older service doesn't know the field. */
const isUnsupported = (error: unknown): boolean =>
  isCode(error, "illegal-state") ||
  (isCode(error, "invalid-argument") &&
    error.errors.some(({ path, message }) => path === "parts" && message.includes("not a known field")));
