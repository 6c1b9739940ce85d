import type * as Commands from "@aws-sdk/client-dynamodb";
import type * as Utilities from "@aws-sdk/util-dynamodb";
import { type Attributes, type DynamoClient, isMarshalled } from "./inputs.ts";

/** By default the SDK waits for an answer without a limit. */
const CALL_MS = 10_000;

/** The application's own AWS SDK. */
export interface Sdk {
  /** `beforeAttempt` also runs before each of the SDK's own repetitions. */
  call<R>(
    action: "DescribeTable" | "UpdateItem" | "TransactWriteItems",
    input: object,
    options?: { readonly signal?: AbortSignal; readonly beforeAttempt?: () => void },
  ): Promise<R>;
  /** Whether DynamoDB has answered with this error. Other services of AWS have errors of the same names. */
  isAnswer(error: unknown): boolean;
  /** A copy of a write, with its values in DynamoDB's form. */
  marshal<W extends Partial<Record<(typeof VALUES)[number], Attributes | undefined>>>(write: W): W;
}

const VALUES = ["Item", "Key", "ExpressionAttributeValues"] as const;

export const openSdk = async (client: DynamoClient): Promise<Sdk> => {
  if (typeof client?.send !== "function") {
    throw new TypeError("withDynamo needs a DynamoDBClient or a DynamoDBDocumentClient of the AWS SDK, version 3");
  }
  const [commands, utilities] = await Promise.all([loadCommands(), loadUtilities()]);
  const { config } = client as { config?: { translateConfig?: { marshallOptions?: Utilities.marshallOptions } } };
  const marshallOptions = { ...config?.translateConfig?.marshallOptions, convertTopLevelContainer: false };
  return {
    async call<R>(...[action, input, { signal, beforeAttempt } = {}]: Parameters<Sdk["call"]>) {
      signal?.throwIfAborted();
      const command = new commands[`${action}Command` as "UpdateItemCommand"](input as never);
      command.middlewareStack.add(
        (next) => (request) => {
          beforeAttempt?.();
          return next(request);
        },
        { step: "deserialize" },
      );
      const ending = new AbortController();
      const abort = (): void => ending.abort();
      const timer = setTimeout(abort, CALL_MS);
      signal?.addEventListener("abort", abort);
      try {
        return (await (client as Commands.DynamoDBClient).send(command, { abortSignal: ending.signal })) as R;
      } finally {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      }
    },
    isAnswer: (error) => error instanceof commands.DynamoDBServiceException,
    marshal(write) {
      if (isMarshalled(write.Item ?? write.Key ?? {})) return structuredClone(write);
      if (utilities === undefined) throw new TypeError("plain values need a package: install @aws-sdk/util-dynamodb");
      const fields = VALUES.filter((field) => write[field] !== undefined);
      const values = fields.map((field) => [field, utilities.marshall(write[field], marshallOptions)]);
      return structuredClone({ ...write, ...Object.fromEntries(values) });
    },
  };
};

// A bundle that is an ES module can't require a package, and Jest can't import one. Bundlers accept a missing one only in `try`.
const loadCommands = async (): Promise<typeof Commands> => {
  try {
    return await import("@aws-sdk/client-dynamodb");
  } catch (cause) {
    try {
      return require("@aws-sdk/client-dynamodb");
    } catch {
      throw new Error("withDynamo can't load the AWS SDK: install @aws-sdk/client-dynamodb", { cause });
    }
  }
};

const loadUtilities = async (): Promise<typeof Utilities | undefined> => {
  try {
    return await import("@aws-sdk/util-dynamodb");
  } catch {
    try {
      return require("@aws-sdk/util-dynamodb");
    } catch {
      return undefined;
    }
  }
};
