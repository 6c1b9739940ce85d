import { makePrivateFolder } from "../../../local/storage/data-folder.ts";
import { startQueueEngine } from "./queue-engine.ts";
import { type Engine, startTableEngine } from "./table-engine.ts";

export interface EnginesWanted {
  readonly dataDir: string;
  /** If set, this endpoint is used and no table engine is started. */
  readonly dynamodbEndpoint?: string | undefined;
}

/** Starts the engines for which no endpoint is given, with their files in `dataDir`. */
export async function openEngines({ dataDir, dynamodbEndpoint }: EnginesWanted) {
  makePrivateFolder(dataDir);
  const [table, queues] = await Promise.all([
    dynamodbEndpoint === undefined ? startTableEngine(dataDir) : given(dynamodbEndpoint),
    startQueueEngine(dataDir),
  ]);
  return {
    dynamodbEndpoint: table.endpoint,
    sqsEndpoint: queues.endpoint,
    stop: async () => {
      await Promise.all([table.stop(), queues.stop()]);
    },
  };
}

const given = (endpoint: string): Engine => ({ endpoint, stop: async () => {} });
