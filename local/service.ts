import { routes } from "../shared/api/routes.ts";
import { consumers, rejoinSchedule, schedules } from "../shared/resources.ts";
import { createService, type ServiceParts } from "../shared/runtime/service.ts";
import { withLog } from "../shared/telemetry/log.ts";
import { handlersOf, type LoadHandler } from "./handlers.ts";
import { serve } from "./http/serve.ts";
import type { Listening } from "./http/server.ts";
import type { Running } from "./shutdown.ts";
import { type EventSourcesWanted, startEventSources } from "./triggers/event-source.ts";
import { startSchedule } from "./triggers/schedule.ts";
import { withinMs } from "./within.ts";

/** A table and a command queue, with the side of the queue that its consumers read. */
export interface Storage extends ServiceParts {
  readonly sources: EventSourcesWanted["queues"];
}

export interface RunOptions extends Listening {
  readonly scheduleSeconds?: number | undefined;
  readonly log: (line: string) => void;
}

export interface LocalService extends Running {
  readonly url: string;
  /** Runs each scheduled function once. */
  runSchedule(): Promise<void>;
}

/** A call whose connection was closed ends at its next look at the table. */
const lastCallsMs = 3_000;

/** Does what API Gateway, Lambda and EventBridge do in AWS. The caller closes the storage, after `stop`. */
export async function runService(storage: Storage, options: RunOptions): Promise<LocalService> {
  const { log } = options;
  const loadOwn = handlersOf({ service: createService(storage) });
  const calls = new Set<Promise<unknown>>();
  const loadHandler: LoadHandler = async (lambda) => {
    const handler = await loadOwn(lambda);
    return (event, context) => {
      const call = withLog(log, async () => handler(event, context)).finally(() => calls.delete(call));
      calls.add(call);
      return call;
    };
  };
  // First, so that nothing runs yet if the port is in use.
  const api = await serve({ ...options, routes, loadHandler, clock: storage.clock });
  const schedule = await startSchedule({
    schedules: storage.isReplicated ? [...schedules, rejoinSchedule] : schedules,
    everySeconds: options.scheduleSeconds,
    loadHandler,
    log,
  });
  const eventSources = await startEventSources({ consumers, queues: storage.sources, loadHandler, log });
  return {
    url: api.baseUrl,
    runSchedule: schedule.runNow,
    stop: async () => {
      await Promise.all([api.close(), schedule.stop(), eventSources.stop()]);
      await withinMs<unknown>(lastCallsMs, Promise.allSettled(calls), () => {});
    },
  };
}
