import { mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fetchFrom } from "../../support/http/fetch.ts";
import { type Service, type SharedEngines, startEngines, startService } from "../../support/servers/service.ts";
import type { Anomaly } from "./anomaly.ts";
import { allQueues, certainly, deadLetterQueue, declareAll } from "./broker.ts";
import { type Caller, decideInDoubt } from "./callers.ts";
import { completions, drain, outcome, stats, verb } from "./calls.ts";
import { check } from "./checker.ts";
import { countQueued, shortenVisibilityTimeout } from "./command-queue.ts";
import { KILL_OF_EVERYTHING } from "./ends.ts";
import type { Entry } from "./history.ts";
import { Chance } from "./random.ts";
import { Recorder } from "./recorder.ts";
import { roles } from "./roles.ts";
import { senders } from "./senders.ts";

export interface Soak {
  readonly seconds: number;
  /** The callers go on beyond those seconds until this holds. */
  readonly isEnough?: (entries: readonly Entry[]) => boolean;
  readonly seed: number;
  /** Called for each kill and clock jump. */
  readonly log: (line: string) => void;
}

export interface SoakResult {
  readonly entries: readonly Entry[];
  readonly anomalies: readonly Anomaly[];
}

/** The maximum clock error during the soak, in ms. */
const OFF_MS = { least: -15_000, most: 20_000 };
/** At the end the clock jumps this far, so that everything expires. */
const OVER_MS = 3_600_000;
/** Enough time for several runs of the scheduled job. */
const SWEPT_MS = 6_000;

/**
 * Runs producers, consumers, transaction managers, sessions with commands, takeovers, kills and clock jumps for this many
 * seconds. Then it completes all commands, decides all branches, counts and drains the queues, and checks the history.
 */
export const runSoak = async ({ seconds, isEnough = () => true, seed, log }: Soak): Promise<SoakResult> => {
  const service = await SoakedService.open();
  try {
    const fetch = fetchFrom(() => service.baseUrl);
    const to = new Recorder((path, request) => fetch(path, { ...request, signal: AbortSignal.timeout(60_000) }));
    await declareAll(to);
    let isOver = false;
    const caller = (who: string, i: number): Caller => ({
      who,
      to,
      chance: new Chance(seed * 1000 + i),
      isOver: () => isOver,
    });
    const callers = roles.map(([who, play], i) => play(caller(who, i), who));
    const untilMs = Date.now() + seconds * 1000;
    await makeChaos(service, to, new Chance(seed), () => Date.now() >= untilMs && isEnough(to.entries), log);
    isOver = true;
    await Promise.all(callers);
    await finishSoak(service, to, caller("the end", 40));
    return { entries: to.entries, anomalies: check(to.entries) };
  } finally {
    await service.close();
  }
};

const makeChaos = async (
  service: SoakedService,
  to: Recorder,
  chance: Chance,
  isOver: () => boolean,
  log: (line: string) => void,
): Promise<void> => {
  const note = (what: string): void => {
    to.note(what);
    log(what);
  };
  for (;;) {
    await sleep(chance.whole(1_500, 5_000));
    if (isOver()) return;
    const dice = chance.whole(1, 6);
    if (dice <= 2) {
      note("kill -9 of the handlers");
      await service.killHandlers();
    } else if (dice === 3) {
      note(KILL_OF_EVERYTHING);
      await service.killAll();
    } else {
      const offMs = chance.whole(OFF_MS.least, OFF_MS.most);
      to.noteClock(offMs);
      log(`the clock is off by ${offMs} ms`);
      await service.setClock(offMs);
    }
  }
};

/** A service that can be stopped and left to finish its work. */
export interface ServiceUnderSoak {
  setClock(offMs: number): Promise<void>;
  /** Waits until no message is on its way to a worker or being processed. */
  untilQuiet(): Promise<void>;
  /** Waits until the scheduled job has run. */
  untilSwept(): Promise<void>;
}

/** Completes and decides everything, waits for all leases to expire, and counts and drains every queue. */
export const finishSoak = async (service: ServiceUnderSoak, to: Recorder, caller: Caller): Promise<void> => {
  await endCommands(service, to, caller);
  // Not earlier: a command that runs now may still send a message with a delay.
  to.noteClock(OVER_MS);
  await service.setClock(OVER_MS);
  let cursor: string | undefined;
  do {
    const body = cursor === undefined ? {} : { cursor };
    ({ cursor } = (await certainly(to, { method: "POST", path: "/recovery", body })) as { cursor?: string });
  } while (cursor !== undefined);
  const xids = new Set(
    to.entries.flatMap(({ request }) => ("xid" in request && request.xid !== undefined ? [request.xid] : [])),
  );
  for (let left = xids.size; left > 0; left -= 100) await decideInDoubt(caller, 1);
  for (const xid of xids) {
    // Branches that were marked rollback-only, which no caller has learned yet.
    await verb(to, caller.who, "rollback", xid);
    await outcome(to, xid);
  }
  // These commits have begun delays.
  to.noteClock(2 * OVER_MS);
  await service.setClock(2 * OVER_MS);
  for (const queue of allQueues) {
    // By then the scheduled job has moved expired messages to the dead-letter queue.
    if (queue === deadLetterQueue) await service.untilSwept();
    await stats(to, caller.who, queue, true);
    await drain(to, queue);
  }
};

/** Waits until no command is pending, then reads all completions of each session. */
const endCommands = async (service: ServiceUnderSoak, to: Recorder, { who }: Caller): Promise<void> => {
  for (const name of senders) {
    const path = `/sessions/${name}/sync`;
    for (let isOpen = true; isOpen;) {
      const response = (await certainly(to, { method: "POST", path, body: { waitSeconds: 20 } })) as {
        open: unknown[];
      };
      isOpen = response.open.length > 0;
    }
  }
  await service.untilQuiet();
  for (const name of senders) {
    for (let [after, isWhole] = ["0", false]; !isWhole;) {
      const response = await completions(to, who, name, after, true);
      if (response === undefined || "refused" in response)
        throw new Error(`reading the completions of ${name} got no response`);
      isWhole = response.completions.length === 0;
      after = response.completions.at(-1)?.id ?? after;
    }
  }
};

/** The service and its engines, in separate processes that can be killed independently. */
class SoakedService implements ServiceUnderSoak {
  readonly #dataDir: string;
  #engines: SharedEngines | undefined;
  #service: Service | undefined;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
  }

  static async open(): Promise<SoakedService> {
    const service = new SoakedService(await mkdtemp(join(tmpdir(), "cairn-soak-")));
    await service.setClock(0);
    await service.#startEngines();
    await service.#startService();
    return service;
  }

  /** The service that is running, or ran last. */
  get baseUrl(): string {
    return this.#service?.baseUrl ?? "";
  }

  get #clock(): string {
    return join(this.#dataDir, "clock");
  }

  /** The service must not read a file that is still empty. */
  async setClock(offMs: number): Promise<void> {
    await writeFile(`${this.#clock}.new`, String(offMs));
    await rename(`${this.#clock}.new`, this.#clock);
  }

  /** Waits until the command queue is empty, including messages that a worker has received. */
  async untilQuiet(): Promise<void> {
    for (let isQuiet = false; !isQuiet;) {
      isQuiet = (await countQueued(this.#engines?.sqsEndpoint ?? "")) === 0;
      if (!isQuiet) await sleep(250);
    }
  }

  untilSwept(): Promise<void> {
    return sleep(SWEPT_MS);
  }

  async killHandlers(): Promise<void> {
    await this.#service?.kill9();
    await this.#startService();
  }

  async killAll(): Promise<void> {
    await Promise.all([this.#service?.kill9(), this.#engines?.kill9()]);
    await this.#startEngines();
    await this.#startService();
  }

  async close(): Promise<void> {
    await this.#service?.kill9();
    await this.#engines?.kill9();
    await rm(this.#dataDir, { recursive: true, force: true });
  }

  async #startEngines(): Promise<void> {
    this.#engines = await startEngines({ dataDir: join(this.#dataDir, "engines") });
  }

  async #startService(): Promise<void> {
    this.#service = await startService({
      dataDir: join(this.#dataDir, "service"),
      env: {
        DYNAMODB_ENDPOINT: this.#engines?.dynamodbEndpoint,
        SQS_ENDPOINT: this.#engines?.sqsEndpoint,
        CAIRN_SCHEDULE_SECONDS: "2",
        NODE_OPTIONS: `--import=${new URL("clock.ts", import.meta.url).href}`,
        TEST_CLOCK_FILE: this.#clock,
      },
    });
    await shortenVisibilityTimeout(this.#engines?.sqsEndpoint ?? "");
  }
}
