import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync } from "node:fs";
import { Server } from "node:net";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import type { FauxqsServer } from "fauxqs";
import type { Engine } from "./table-engine.ts";

export interface QueueEngine extends Engine {
  /** For direct access in the same process. */
  readonly server: Pick<FauxqsServer, "createQueue" | "deleteQueue" | "inspectQueue" | "sendMessage">;
}

/** Starts fauxqs in this process on a free port. Its file is in `dataDir`; default: in memory. */
export async function startQueueEngine(dataDir?: string): Promise<QueueEngine> {
  const { startFauxqs } = await import("fauxqs");
  const folder = dataDir === undefined ? undefined : join(dataDir, "queues");
  if (folder !== undefined) makeVisible(join(folder, "fauxqs.db"));
  const server = await onLoopback.run(true, () =>
    startFauxqs({ port: 0, logger: false, ...(folder !== undefined && { dataDir: folder }) }),
  );
  return {
    endpoint: `http://127.0.0.1:${server.port}`,
    server,
    stop: () => server.stop(),
  };
}

/**
 * Makes received messages available again without waiting for their visibility timeout: their consumers usually ended with the
 * engine. A consumer that is still running may see a message twice, as with any SQS queue.
 */
function makeVisible(file: string): void {
  if (!existsSync(file)) return;
  const database = new DatabaseSync(file);
  try {
    database.exec("UPDATE sqs_messages SET receipt_handle = NULL, visibility_deadline = NULL");
  } finally {
    database.close();
  }
}

/**
 * fauxqs always listens on all interfaces, but the local service must not be reachable from outside. Other servers of the process may
 * start at the same time, and keep their arguments.
 */
const onLoopback = new AsyncLocalStorage<true>();
Server.prototype.listen = new Proxy(Server.prototype.listen, {
  apply(listen, server, [options, ...rest]) {
    const isOfEngine = options?.host === "0.0.0.0" && onLoopback.getStore();
    return Reflect.apply(listen, server, [isOfEngine ? { ...options, host: "127.0.0.1" } : options, ...rest]);
  },
});
