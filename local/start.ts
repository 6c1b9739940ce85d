import { consumers, rejoinSchedule, routes, schedules } from "../cdk/routes.ts";
import { type HttpApi, serve } from "./http/serve.ts";
import { logObjectsAsLines } from "./json-log.ts";
import { helpText, readSettings, type Settings } from "./settings.ts";
import { onShutdown, type Running } from "./shutdown.ts";
import { oneLine, StartFailure } from "./start-failure.ts";
import { awsEnvironment, setEnvironment } from "./storage/credentials.ts";
import { type Data, openData } from "./storage/data.ts";
import { ensureQueues } from "./storage/queues.ts";
import { ensureTable, mustBePrimary } from "./storage/table.ts";
import { startEventSources } from "./triggers/event-source.ts";
import { startFeeds } from "./triggers/feeds.ts";
import { fileSources } from "./triggers/file-source.ts";
import { startSchedule } from "./triggers/schedule.ts";
import { sqsSources } from "./triggers/sqs-source.ts";

const running: {
  data?: Data | undefined;
  api?: HttpApi;
  schedule?: Running;
  eventSources?: Running;
  feeds?: Running;
} = {};

async function main(args: readonly string[]): Promise<void> {
  if (args.includes("--help") || args.includes("-h")) {
    process.stdout.write(helpText);
    return;
  }
  const shutDown = onShutdown(stop);
  logObjectsAsLines();
  // As in Lambda, an error in one invocation must not end the others.
  process.on("unhandledRejection", (error) => process.stderr.write(`unhandled rejection: ${oneLine(error)}\n`));
  process.on("uncaughtException", (error) => process.stderr.write(`uncaught exception: ${oneLine(error)}\n`));
  process.stdout.on("error", () => {});
  process.stderr.on("error", () => {});
  try {
    if (args.length > 0) throw new StartFailure(`unknown argument ${args[0]}: see --help`);
    await start(readSettings(process.env));
  } catch (error) {
    shutDown(error instanceof StartFailure ? error.message : `cannot start: ${oneLine(error)}`);
  }
}

async function start(settings: Settings): Promise<void> {
  const { dynamodbEndpoint, sqsEndpoint, tableName, replicas } = settings;
  setEnvironment({
    ...awsEnvironment(process.env, [dynamodbEndpoint, sqsEndpoint, ...replicas.map(({ endpoint }) => endpoint)]),
    CAIRN_TABLE: tableName,
    CAIRN_REPLICATED: replicas.length > 0 ? "1" : undefined,
    SQS_ENDPOINT: sqsEndpoint,
  });
  const data = dynamodbEndpoint && sqsEndpoint ? undefined : await openData(settings);
  running.data = data;
  const endpoint = dynamodbEndpoint ?? data?.endpoint;
  setEnvironment({ DYNAMODB_ENDPOINT: endpoint });
  if (endpoint !== undefined) await openTable(settings, endpoint);
  const queues = data !== undefined && !sqsEndpoint ? fileSources(data.queues) : await queuesAt(sqsEndpoint, tableName);
  // Handlers read the environment when they are loaded, so it must be complete before `startSchedule`.
  setEnvironment({ CAIRN_FILE: data?.file });
  running.schedule = await startSchedule({
    schedules: replicas.length > 0 ? [...schedules, rejoinSchedule] : schedules,
    everySeconds: settings.scheduleSeconds,
  });
  running.eventSources = await startEventSources({ consumers, queues });
  running.api = await serve({ routes, port: settings.port });
  process.stdout.write(`Cairn listens on ${running.api.baseUrl}\n`);
}

async function openTable(settings: Settings, endpoint: string): Promise<void> {
  const { tableName, replicas } = settings;
  await Promise.all([
    ensureTable(endpoint, tableName, { stream: replicas.length > 0 }),
    ...replicas.map((replica) => ensureTable(replica.endpoint ?? endpoint, replica.tableName)),
  ]);
  await mustBePrimary(endpoint, tableName);
  running.feeds = startFeeds({ ...settings, dynamodbEndpoint: endpoint });
}

async function queuesAt(endpoint = "", tableName: string): Promise<ReturnType<typeof sqsSources>> {
  const queues = await ensureQueues(endpoint, tableName);
  setEnvironment({ CAIRN_COMMAND_QUEUE_URL: queues.commands.url });
  return sqsSources(endpoint, queues);
}

/** The replication threads and the file are closed last, because running calls still need them. */
async function stop(): Promise<void> {
  await Promise.all([running.api?.close(), running.schedule?.stop(), running.eventSources?.stop()]);
  await running.feeds?.stop();
  await running.data?.close();
}

await main(process.argv.slice(2));
