import { GetSecretValueCommand, SecretsManagerClient } from "@aws-sdk/client-secrets-manager";
import { fetchOverHttp1 } from "../../../client/src/http/transport.ts";
import { createTargets } from "../../edge/push/targets.ts";
import { reasonOf, UnusableTarget } from "../../edge/push/unusable.ts";
import type { Webhooks } from "../../edge/push/webhook.ts";
import type { Targets } from "../../transport/port.ts";
import { noticingClosedConnections } from "./connections.ts";
import { lambdaFunctions } from "./lambda.ts";
import { sqsQueues } from "./sqs.ts";

/** A changed secret is used after this time. */
const SECRET_CACHE_MS = 60_000;
const SECRET_READ_MS = 5_000;

/** The targets that the stack describes in the dispatcher's environment. */
export const targetsOf = (env: NodeJS.ProcessEnv, send: Webhooks["send"] = fetchOverHttp1): Targets => {
  const config = env.AWS_ENDPOINT_URL === undefined ? {} : { endpoint: env.AWS_ENDPOINT_URL };
  const allowed = new Map<string, readonly string[]>(Object.entries(JSON.parse(env.CAIRN_WEBHOOKS ?? "{}")));
  const readSecret = cachedSecrets(new SecretsManagerClient(config));
  const queueAt = sqsQueues(config);
  const sqsOrigin = `https://sqs.${env.AWS_REGION}.amazonaws.com`;
  const functions = lambdaFunctions(env);
  const targets = createTargets({
    functions,
    sqs: async (url) => {
      if ([sqsOrigin, `${sqsOrigin}.cn`].includes(new URL(url).origin)) return queueAt(url);
      throw new UnusableTarget(`the queue must be in Cairn's region, with a URL that begins with ${sqsOrigin}/`);
    },
    webhooks: {
      send: noticingClosedConnections(send),
      secretFor: async (origin, name) => {
        if (allowed.get(origin)?.includes(name)) return readSecret(name);
        throw new UnusableTarget(
          `${origin} is not listed with this secret: add both to webhooks of the Cairn construct`,
        );
      },
    },
  });
  return { ...targets, isStopped: functions.isStopped };
};

const cachedSecrets = (client: SecretsManagerClient): ((name: string) => Promise<string>) => {
  const known = new Map<string, { readonly value: Promise<string>; readonly untilMs: number }>();
  return (SecretId) => {
    const cached = known.get(SecretId);
    if (cached !== undefined && cached.untilMs > Date.now()) return cached.value;
    const abortSignal = AbortSignal.timeout(SECRET_READ_MS);
    const value = client.send(new GetSecretValueCommand({ SecretId }), { abortSignal }).then(
      ({ SecretString = "" }) => SecretString,
      (error) => {
        known.delete(SecretId);
        throw new UnusableTarget(
          `the secret ${SecretId} can't be read (${reasonOf(error)}): check it in Secrets Manager`,
        );
      },
    );
    known.set(SecretId, { value, untilMs: Date.now() + SECRET_CACHE_MS });
    return value;
  };
};
