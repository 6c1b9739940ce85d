import { ignoreUnavailable } from "../../shared/domain/refusal.ts";
import { type Key, put, remove, type Write } from "../../shared/records/write.ts";
import type { ServiceParts } from "../../shared/runtime/service.ts";
import type { Running } from "../shutdown.ts";
import { repeat } from "../triggers/schedule.ts";
import { allScopes, type Caller } from "./token-file.ts";
import { digestOf, type Tokens } from "./tokens.ts";

/** How long the tokens of a killed process stay valid. */
const VALID_SECONDS = 600;
const RENEW_EVERY_MS = 10_000;

const keyOf = (digest: Buffer): Key => ({ pk: `TOKEN#${digest.toString("hex")}`, sk: "TOKEN" });

/**
 * A pushed module may reach another process than its own, through a load balancer. So the store has the digests of the tokens that
 * each process has issued.
 */
export class SharedTokens implements Running {
  readonly #tokens: Tokens;
  readonly #store: ServiceParts["store"];
  #renewing: Running | undefined;

  constructor(tokens: Tokens, store: ServiceParts["store"]) {
    this.#tokens = tokens;
    this.#store = store;
  }

  /** Call when the tokens are issued, and before they are used. */
  async publish(): Promise<void> {
    const write = (): Promise<void> =>
      this.#writeEach((key, name) => put(key, { n: name, ttl: Math.ceil(Date.now() / 1_000) + VALID_SECONDS }));
    await write();
    this.#renewing = repeat(RENEW_EVERY_MS, () => write().catch(ignoreUnavailable));
  }

  /** Throws `Unavailable` if the token may be one of another process, and the store can't say. */
  async find(token: string | undefined): Promise<Caller | undefined> {
    if (token === undefined || !/^[\da-f]{64}$/.test(token)) return undefined;
    const item = await this.#store().read(keyOf(digestOf(token)));
    return Number(item?.ttl) > Date.now() / 1_000 ? { name: item?.n as Caller["name"], scopes: allScopes } : undefined;
  }

  async stop(): Promise<void> {
    await this.#renewing?.stop();
    await this.#writeEach((key) => remove(key)).catch(ignoreUnavailable);
  }

  async #writeEach(writeOf: (key: Key, name: Caller["name"]) => Write): Promise<void> {
    await Promise.all(
      this.#tokens.issued.map(({ digest, caller }) => this.#store().commit([writeOf(keyOf(digest), caller.name)])),
    );
  }
}
