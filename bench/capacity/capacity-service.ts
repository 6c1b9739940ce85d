import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ConsumedCapacity } from "@aws-sdk/client-dynamodb";
import { consumers, routes } from "../../cdk/routes.ts";
import type { Handler } from "../../local/handlers.ts";
import { serve } from "../../local/http/serve.ts";
import { readSettings } from "../../local/settings.ts";
import { awsEnvironment, setEnvironment } from "../../local/storage/credentials.ts";
import { ensureQueues } from "../../local/storage/queues.ts";
import { ensureTable } from "../../local/storage/table.ts";
import { startEventSources } from "../../local/triggers/event-source.ts";
import { sqsSources } from "../../local/triggers/sqs-source.ts";
import { Receipt } from "../../shared/store/receipt.ts";
import { openEngines } from "../../test/support/servers/engines.ts";
import type { Units } from "../support/client.ts";
import { type Lockstep, lockstep } from "./lockstep.ts";

/** The real handlers, in this process so that their table calls can be counted. */
export interface CapacityService {
  readonly baseUrl: string;
  readonly steps: Lockstep;
  /** The cost of all table calls so far, including those of the workers. */
  spent(): Units;
  /** The workers consume the command queue only while `work` runs. */
  whileConsuming<T>(work: () => Promise<T>): Promise<T>;
  stop(): Promise<void>;
}

/** Uses a temporary folder or `DYNAMODB_ENDPOINT`. Can be called only once in a process. */
export const startCapacityService = async (): Promise<CapacityService> => {
  const dataDir = await mkdtemp(join(tmpdir(), "cairn-bench-"));
  const settings = readSettings({ ...process.env, CAIRN_DATA: dataDir });
  const engines = await openEngines(settings);
  const removeData = () => rm(dataDir, { recursive: true, force: true, maxRetries: 5 });
  setEnvironment({
    ...awsEnvironment(process.env, [settings.dynamodbEndpoint, settings.sqsEndpoint]),
    CAIRN_TABLE: settings.tableName,
    DYNAMODB_ENDPOINT: engines.dynamodbEndpoint,
    SQS_ENDPOINT: engines.sqsEndpoint,
  });
  try {
    await ensureTable(engines.dynamodbEndpoint, settings.tableName);
    const queues = await ensureQueues(engines.sqsEndpoint, settings.tableName);
    setEnvironment({ CAIRN_COMMAND_QUEUE_URL: queues.commands.url });
    const { steps, spent } = await countTableCalls();
    const whileConsuming = async <T>(work: () => Promise<T>): Promise<T> => {
      const sources = await startEventSources({
        consumers,
        queues: sqsSources(engines.sqsEndpoint, queues),
        loadHandler,
      });
      try {
        return await work();
      } finally {
        await sources.stop();
      }
    };
    const api = await serve({ routes, loadHandler });
    const stop = async (): Promise<void> => {
      await api.close();
      await engines.stop();
      await removeData();
    };
    return { baseUrl: api.baseUrl, steps, spent, whileConsuming, stop };
  } catch (error) {
    await engines.stop();
    await removeData();
    throw error;
  }
};

/** Not the one of `local/`: handlers and counter must share the connection of `shared/config.ts`. */
const loadHandler = async (lambda: string): Promise<Handler> => {
  const [folder, file = ""] = lambda.split("/");
  const module =
    file === "" ? await import(`../../lambdas/${folder}.ts`) : await import(`../../lambdas/${folder}/${file}.ts`);
  return module.handler as Handler;
};

/** Loads `shared/config.ts` late, because it reads the environment that is set above. */
const countTableCalls = async (): Promise<Pick<CapacityService, "steps" | "spent">> => {
  const { client } = await import("../../shared/config.ts");
  const steps = lockstep();
  const receipt = new Receipt();
  client.middlewareStack.add(
    (next, { commandName = "" }) =>
      async (args) => {
        const answer = await next(args);
        const { ConsumedCapacity } = answer.output as { readonly ConsumedCapacity?: ConsumedCapacity };
        if (/^(Get|BatchGet|Query)/.test(commandName)) receipt.read(ConsumedCapacity);
        else receipt.wrote(ConsumedCapacity);
        return answer;
      },
    { step: "initialize", name: "spent" },
  );
  // The last step of the SDK, so that each retry counts as a call.
  client.middlewareStack.add((next) => (args) => steps.pass(() => next(args)), {
    step: "finalizeRequest",
    priority: "low",
    name: "lockstep",
  });
  return { steps, spent: () => ({ wru: receipt.wru, rru: receipt.rru }) };
};
