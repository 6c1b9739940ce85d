import { setTimeout as sleep } from "node:timers/promises";
import { type Service, startService } from "../../test/support/servers/service.ts";
import { type Scope, send } from "./calls.ts";

/** A service that is killed during its work, at calls chosen in advance. */
export interface Victim {
  /** Makes a call that is part of the work. It waits while the service is down, and it may be the one that is killed. */
  call<Body>(scope: Scope, method: string, path: string, body?: object): Promise<Body>;
  /** Makes a call that is not part of the work. */
  setUp(method: string, path: string, body?: object): Promise<unknown>;
  readonly baseUrl: string;
  readonly kills: number;
  /** The kills that did not happen, because there were too few calls. */
  finish(): Promise<void>;
  stop(): Promise<void>;
}

/** Kills the service this many milliseconds after this call was sent. Calls are counted from 1. */
export interface Kill {
  readonly atCall: number;
  readonly afterMs: number;
}

/** Runs when the service is up again, before any other call. `diedAtMs`: according to `performance.now()`. */
export type Recover = (baseUrl: string, kill: Kill, diedAtMs: number) => Promise<void>;

const LONGEST_DELAY_MS = 40;

/** One kill in each part of the work, at a random call. */
export function planKills(kills: number, calls: number, random: () => number): readonly Kill[] {
  return Array.from({ length: kills }, (_, i) => ({
    atCall: Math.max(1, Math.ceil(((i + random()) * calls) / kills)),
    afterMs: Math.floor(random() * LONGEST_DELAY_MS),
  }));
}

/** Starts the service on its own data folder and a free port, which may change with every restart. */
export async function startVictim(dataDir: string, plan: readonly Kill[], recover: Recover): Promise<Victim> {
  let service: Service = await startService({ dataDir });
  let calls = 0;
  let kills = 0;
  let isStopped = false;
  let killing: Promise<void> | undefined;
  /** The time from the kill until recovery has finished. */
  let down: Promise<void> | undefined;

  const killAndRestart = async (kill: Kill): Promise<void> => {
    const diedAtMs = performance.now();
    await service.kill9();
    kills += 1;
    service = await startService({ dataDir });
    await recover(service.baseUrl, kill, diedAtMs);
    down = undefined;
  };

  const carryOut = async (kill: Kill): Promise<void> => {
    await sleep(kill.afterMs);
    if (isStopped) return;
    down = killAndRestart(kill);
    await down;
    killing = undefined;
  };

  const begin = (kill: Kill): void => {
    killing = carryOut(kill);
    // The next caller gets this failure, because no caller may be waiting now.
    killing.catch(() => {});
  };

  return {
    async call(scope, method, path, body) {
      while (down !== undefined) await down;
      // Otherwise callers would repeat the call forever.
      if (isStopped) throw new Error("the service was stopped");
      calls += 1;
      const kill = plan[kills];
      const answer = send<never>(service.baseUrl, scope, method, path, body);
      if (killing === undefined && kill !== undefined && calls >= kill.atCall) begin(kill);
      return answer;
    },
    setUp: (method, path, body) => send(service.baseUrl, {}, method, path, body),
    get baseUrl() {
      return service.baseUrl;
    },
    get kills() {
      return kills;
    },
    async finish() {
      await killing;
      for (let kill = plan[kills]; kill !== undefined; kill = plan[kills]) {
        begin(kill);
        await killing;
      }
    },
    async stop() {
      isStopped = true;
      await killing?.catch(() => {});
      await service.stop();
    },
  };
}
