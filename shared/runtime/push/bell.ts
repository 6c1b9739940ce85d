import { InvokeCommand, LambdaClient } from "@aws-sdk/client-lambda";
import { Unavailable } from "../../domain/refusal.ts";
import type { Dispatcher } from "../../transport/port.ts";

/** A sender waits for the bell. */
const RING_MS = 1_000;
const CHECK_MS = 15_000;

/** The dispatcher as a Lambda function. */
export const dispatcherIn = (FunctionName: string | undefined, endpoint: string | undefined): Dispatcher => {
  const client = new LambdaClient(endpoint === undefined ? {} : { endpoint });
  const invoke = async (InvocationType: "Event" | "RequestResponse", event: object, ms: number): Promise<string> => {
    try {
      const command = new InvokeCommand({ FunctionName, InvocationType, Payload: JSON.stringify(event) });
      const { FunctionError, Payload } = await client.send(command, { abortSignal: AbortSignal.timeout(ms) });
      if (FunctionError !== undefined) throw new Error("it has failed: see its log");
      return Payload?.transformToString() ?? "";
    } catch (cause) {
      throw new Unavailable("the dispatcher did not answer", { cause });
    }
  };
  return {
    ring: async (queue) => void (await invoke("Event", { queue }, RING_MS)),
    check: async (target) => JSON.parse(await invoke("RequestResponse", { check: target }, CHECK_MS)) ?? undefined,
  };
};
