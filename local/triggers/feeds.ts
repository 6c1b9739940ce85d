import { createHash } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { logLine } from "../json-log.ts";
import type { ReplicaTable } from "../settings.ts";
import { type Running, together } from "../shutdown.ts";
import { oneLine } from "../start-failure.ts";
import { regionIn } from "../storage/credentials.ts";
import { makePrivateFolder } from "../storage/data-folder.ts";
import type { TableStream } from "./stream-source.ts";

export interface FeedsWanted {
  readonly replicas: readonly ReplicaTable[];
  /** The primary table, whose stream is read. */
  readonly tableName: string;
  readonly dynamodbEndpoint: string;
  /** Stores the positions in the stream. */
  readonly dataDir: string;
}

const pauseBeforeRestartMs = 500;

/** Starts a thread for each replica, because the function that updates one takes its table from the environment. */
export function startFeeds(wanted: FeedsWanted): Running {
  if (wanted.replicas.length > 0) makePrivateFolder(wanted.dataDir);
  return together(wanted.replicas.map((replica) => keepRunning(wanted, replica)));
}

function keepRunning(wanted: FeedsWanted, replica: ReplicaTable): Running {
  let isStopping = false;
  let thread: Worker | undefined;
  const running = (async () => {
    while (!isStopping) {
      thread = start(wanted, replica);
      const ended = await once(thread, "exit").then(([code]) => `exit code ${code}`, oneLine);
      if (isStopping) break;
      logLine(`the thread that updates replica ${replica.tableName} ended (${ended}) and will be restarted`);
      await sleep(pauseBeforeRestartMs);
    }
  })();
  return {
    stop: () => {
      isStopping = true;
      thread?.postMessage("stop");
      return running;
    },
  };
}

function start({ tableName, dynamodbEndpoint, dataDir }: FeedsWanted, replica: ReplicaTable): Worker {
  const endpoint = replica.endpoint ?? dynamodbEndpoint;
  const region = regionIn(new URL(endpoint).hostname);
  const positionFile = join(dataDir, `replica-${nameOf(replica)}.json`);
  return new Worker(new URL("replicate.ts", import.meta.url), {
    workerData: { endpoint: dynamodbEndpoint, tableName, positionFile } satisfies TableStream,
    env: {
      ...process.env,
      CAIRN_REPLICA_TABLE: replica.tableName,
      CAIRN_REPLICA_ENDPOINT: endpoint,
      ...(region !== undefined && { CAIRN_REPLICA_REGION: region }),
    },
  });
}

/** Tables at different endpoints may have the same name. */
function nameOf({ tableName, endpoint }: ReplicaTable): string {
  if (endpoint === undefined) return tableName;
  return `${tableName}-${createHash("sha256").update(endpoint).digest("hex").slice(0, 8)}`;
}
