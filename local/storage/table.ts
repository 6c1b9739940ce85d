import { DynamoDB, ResourceInUseException, ResourceNotFoundException } from "@aws-sdk/client-dynamodb";
import { table } from "../../shared/resources.ts";
import { oneLine, StartFailure } from "../start-failure.ts";

export interface TableWanted {
  /** Enables the stream that replicas need. */
  readonly stream?: boolean;
}

const stream = { StreamEnabled: true, StreamViewType: "NEW_AND_OLD_IMAGES" } as const;

/**
 * Creates the table if it is missing, enables its time to live and, if wanted, its stream. Several services may do so at once.
 * Returns whether this call has created the table. Throws `StartFailure` if the endpoint fails.
 */
export async function ensureTable(endpoint: string, name: string, wanted: TableWanted = {}): Promise<boolean> {
  const client = new DynamoDB({ endpoint, maxAttempts: 3 });
  try {
    let isCreated = false;
    if (!(await isActive(client, name))) {
      isCreated = await create(client, name, wanted);
      await untilActive(client, name);
    }
    if (wanted.stream === true) await enableStream(client, name);
    await enableTimeToLive(client, name);
    return isCreated;
  } catch (error) {
    throw new StartFailure(`cannot use the table "${name}" at ${endpoint}: ${oneLine(error)}`);
  } finally {
    client.destroy();
  }
}

async function isActive(client: DynamoDB, name: string): Promise<boolean> {
  try {
    const { Table } = await client.describeTable({ TableName: name });
    return Table?.TableStatus === "ACTIVE";
  } catch (error) {
    if (error instanceof ResourceNotFoundException) return false;
    throw error;
  }
}

async function untilActive(client: DynamoDB, name: string): Promise<void> {
  await client.waitUntilTableExists({ TableName: name }, { minDelay: 1, maxDelay: 2, maxWaitTime: 120 });
}

/** False if another process was first. */
async function create(client: DynamoDB, name: string, wanted: TableWanted): Promise<boolean> {
  try {
    await client.createTable({
      TableName: name,
      BillingMode: "PAY_PER_REQUEST",
      ...(wanted.stream === true && { StreamSpecification: stream }),
      AttributeDefinitions: [
        { AttributeName: table.partitionKey, AttributeType: "S" },
        { AttributeName: table.sortKey, AttributeType: "S" },
      ],
      KeySchema: [
        { AttributeName: table.partitionKey, KeyType: "HASH" },
        { AttributeName: table.sortKey, KeyType: "RANGE" },
      ],
    });
    return true;
  } catch (error) {
    if (!(error instanceof ResourceInUseException)) throw error;
    return false;
  }
}

/** An enabled stream stays unchanged: enabling it again creates a new stream, and replicas would start over. */
export async function enableStream(client: DynamoDB, name: string): Promise<void> {
  await enableOnce(
    () => streamIsOn(client, name),
    () => client.updateTable({ TableName: name, StreamSpecification: stream }),
  );
  await untilActive(client, name);
}

async function enableOnce(isOn: () => Promise<boolean>, enable: () => Promise<unknown>): Promise<void> {
  if (await isOn()) return;
  try {
    await enable();
  } catch (error) {
    // A concurrent start may have enabled it.
    if (!(await isOn())) throw error;
  }
}

/** Throws if the stream has another view type: other applications may be using it. */
async function streamIsOn(client: DynamoDB, name: string): Promise<boolean> {
  const { Table } = await client.describeTable({ TableName: name });
  const { StreamEnabled = false, StreamViewType } = Table?.StreamSpecification ?? {};
  if (StreamEnabled && StreamViewType !== stream.StreamViewType) {
    throw new Error(`its stream has the view type ${StreamViewType}; replicas need ${stream.StreamViewType}`);
  }
  return StreamEnabled;
}

export const enableTimeToLive = (client: DynamoDB, TableName: string): Promise<void> =>
  enableOnce(
    async () => {
      const { TimeToLiveDescription } = await client.describeTimeToLive({ TableName });
      return /^ENABL/.test(TimeToLiveDescription?.TimeToLiveStatus ?? "");
    },
    () => {
      const TimeToLiveSpecification = { AttributeName: table.timeToLiveAttribute, Enabled: true };
      return client.updateTimeToLive({ TableName, TimeToLiveSpecification });
    },
  );
