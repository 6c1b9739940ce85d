/** The API of a service in the test's own process: for tests that let time pass, or that need no real process. */
import { setImmediate as turn } from "node:timers/promises";
import { beforeAll } from "vitest";
import { type Client, clientOf } from "./http/client.ts";
import type { Fetch } from "./http/fetch.ts";
import { type InProcess, useInProcessService } from "./in-process.ts";

export interface ApiUnderTest {
  readonly client: Client;
  /** Advances the clock of the service. */
  wait(ms: number): void;
  /** The time by that clock. */
  now(): number;
  /** The table that it uses now. */
  readonly store: ReturnType<typeof useInProcessService>["store"];
  /** Stops every request and starts again on the files as they are, which is what `kill -9` leaves. */
  restart(): Promise<void>;
}

export function useApi(): ApiUnderTest {
  const service = useInProcessService("files");
  let one: InProcess | undefined;
  beforeAll(async () => {
    one = await service.process("one");
  });
  const fetch: Fetch = async (path, request) => {
    if (one === undefined) throw new Error("the service was not started");
    // A caller that repeats a request without end would otherwise keep timers and writes from running.
    await turn();
    return one.fetch(path, request);
  };
  return {
    client: clientOf(fetch),
    wait: service.wait,
    now: service.now,
    store: service.store,
    restart: service.crash,
  };
}
