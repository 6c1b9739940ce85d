/** A table that DynamoDB is restoring. The engine has its records, and this imitates its status and settings, as AWS documents them. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

interface Tag {
  readonly Key: string;
  readonly Value: string;
}

interface Request {
  readonly TableName?: string;
  readonly Tags?: readonly Tag[];
  readonly DeletionProtectionEnabled?: boolean;
  readonly StreamSpecification?: object;
  readonly TimeToLiveSpecification?: object;
  readonly PointInTimeRecoverySpecification?: { readonly PointInTimeRecoveryEnabled: boolean };
}

export interface Restoring {
  readonly url: string;
  /** Those that were set, by their names in a request. */
  readonly settings: Request;
  isRestored: () => boolean;
  /** The original's tags, or undefined if it was deleted. */
  sourceTags: readonly Tag[] | undefined;
  /** By operation: the errors that its next calls get. */
  readonly refusals: Record<string, string[]>;
  stop(): void;
}

const ARN = "arn:aws:dynamodb:us-east-1:123456789012:table";

export async function startRestoring(engine: string): Promise<Restoring> {
  const settings: Request = {};
  const set = ({ TableName: _, ...changed }: Request): object => Object.assign(settings, changed);
  const statusOf = (isOn: unknown): string => (isOn ? "ENABLED" : "DISABLED");

  /** A string is the name of an error. Undefined leaves the call to the engine. */
  const answer = (operation: string, request: Request): object | string | undefined => {
    const refusal = table.refusals[operation]?.shift();
    if (refusal !== undefined) return refusal;
    if (request.TableName === `${ARN}/original`) return table.sourceTags ? {} : "ResourceNotFoundException";
    const TableArn = `${ARN}/${request.TableName}`;
    if (!table.isRestored()) {
      const RestoreSummary = { SourceTableArn: `${ARN}/original`, RestoreInProgress: true };
      const Table = { TableArn, TableStatus: "CREATING", RestoreSummary };
      return operation === "DescribeTable" ? { Table } : "ResourceNotFoundException";
    }
    switch (operation) {
      case "DescribeTable":
        return { Table: { ...settings, TableArn, TableStatus: "ACTIVE", LatestStreamArn: `${TableArn}/stream/1` } };
      case "DescribeTimeToLive":
        return { TimeToLiveDescription: { TimeToLiveStatus: statusOf(settings.TimeToLiveSpecification) } };
      case "DescribeContinuousBackups": {
        const PointInTimeRecoveryStatus = statusOf(settings.PointInTimeRecoverySpecification);
        return { ContinuousBackupsDescription: { PointInTimeRecoveryDescription: { PointInTimeRecoveryStatus } } };
      }
      case "ListTagsOfResource":
        return { Tags: table.sourceTags };
      case "TagResource":
        return request.Tags?.some(({ Key }) => Key.startsWith("aws:"))
          ? "ValidationException"
          : set({ Tags: request.Tags ?? [] });
      case "UpdateTable":
      case "UpdateTimeToLive":
      case "UpdateContinuousBackups":
        // DynamoDB refuses that for the time to live and the stream.
        return Object.keys(request).some((name) => name in settings) ? "ValidationException" : set(request);
      default:
        return undefined;
    }
  };

  const server = createServer(async (incoming, response) => {
    const [body, headers] = [await text(incoming), incoming.headers as Record<string, string>];
    const own = answer(headers["x-amz-target"]?.split(".")[1] ?? "", JSON.parse(body));
    const given =
      own === undefined
        ? await fetch(engine, { method: "POST", headers, body })
        : typeof own === "string"
          ? Response.json({ __type: `com.amazonaws.dynamodb.v20120810#${own}`, message: "refused" }, { status: 400 })
          : Response.json(own);
    response.writeHead(given.status, { "content-type": "application/x-amz-json-1.0" }).end(await given.text());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const table: Restoring = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    settings,
    isRestored: () => true,
    sourceTags: [],
    refusals: {},
    stop: () => server.close().closeAllConnections(),
  };
  return table;
}
