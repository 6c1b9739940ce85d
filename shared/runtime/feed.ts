/** The context of the function that applies changes to a replica. */
import { tableClient } from "../store/client.ts";
import { DynamoStore } from "../store/dynamodb.ts";

export interface FeedScope {
  readonly replica: DynamoStore;
  /** Transactions that this feed has marked as committed on the replica. */
  readonly noted: Set<string>;
  drain(): Promise<void>;
}

/** Opens the context of one call. */
export type Feed = () => FeedScope;

/** `noted` is short-lived, because an evicted replica may be emptied and filled again. */
const NOTED_MS = 5_000;

export const createFeed = (tableName: string, endpoint: string | undefined, region: string | undefined): Feed => {
  const client = tableClient(endpoint, region);
  let noted = new Set<string>();
  let notedSinceMs = 0;
  return () => {
    if (Date.now() - notedSinceMs > NOTED_MS) {
      noted = new Set();
      notedSinceMs = Date.now();
    }
    const replica = new DynamoStore(client, tableName);
    return { replica, noted, drain: () => replica.drain() };
  };
};
