import { unique } from "../names.ts";
import { startTableEngine } from "../servers/table-engine.ts";
import { startDynamodbProxy } from "./dynamodb-proxy.ts";

/** The run's `DYNAMODB_ENDPOINT`. It may have a user's tables, so use only names from `newTableName` there. */
export const givenEndpoint = (): string | undefined => process.env.TEST_DYNAMODB || undefined;

/** At the given endpoint, the end of the run deletes the table with this name. */
export const newTableName = (): string => unique(`${process.env.TEST_TABLE_PREFIX ?? "cairn-test-"}table`);

/** Whether this run wants its tables in a DynamoDB API, also where a store in memory would do. */
export const isOnDynamodb = (): boolean => Boolean(givenEndpoint() || process.env.TABLE);

export interface TableEndpoint {
  readonly endpoint: string;
  stop(): Promise<void>;
}

/** A table engine of the caller's own, or the `DYNAMODB_ENDPOINT` given; with `TABLE=aws` behind the proxy that emulates AWS. */
export const openTableEndpoint = async (dataDir: string, isKept = true): Promise<TableEndpoint> => {
  const given = givenEndpoint();
  const engine =
    given === undefined ? await startTableEngine(dataDir, isKept) : { endpoint: given, stop: async () => {} };
  if (!process.env.TABLE) return engine;
  const proxy = await startDynamodbProxy(engine.endpoint);
  const stop = async () => {
    await proxy.stop();
    await engine.stop();
  };
  return { endpoint: proxy.url, stop };
};
