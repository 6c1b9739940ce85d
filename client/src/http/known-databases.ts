/**
 * A preview may have a copy of production's database, and production's service. Its plain sends and consumers use no database, so the
 * client itself must hold them back. It answers as a held store does, so that the application still starts.
 */
import { CairnError } from "../errors.ts";

const DECLARES = /^((PUT|PATCH) \/(queues|exchanges)\/[^/]+$|PUT .*\/bindings(\?|$))/;

/** The databases that use one connection with Cairn. */
export class KnownDatabases {
  /** For each, why it is a copy. */
  readonly #reasons = new Map<object, string | undefined>();

  note(database: object, reason: string | undefined): void {
    this.#reasons.set(database, reason);
  }

  forget(database: object): void {
    this.#reasons.delete(database);
  }

  /** Undefined if the call may be made. A subscription would send the original's jobs elsewhere. */
  refusalOf(method: string, path: string, body: { cron?: unknown; push?: unknown } = {}): CairnError | undefined {
    const [detail] = this.#reasons.values();
    if (detail === undefined || method === "GET" || [...this.#reasons.values()].includes(undefined)) return undefined;
    const isDeclaration = body.cron !== undefined || (DECLARES.test(`${method} ${path}`) && body.push === undefined);
    return isDeclaration ? undefined : new CairnError({ code: "unavailable", detail: `${detail}.`, retryable: true });
  }
}
