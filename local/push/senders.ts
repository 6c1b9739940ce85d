/** The webhooks and SQS queues that a service on one machine may call. */
import type { SqsQueue } from "../../shared/edge/push/sqs.ts";
import type { Senders } from "../../shared/edge/push/targets.ts";
import { UnusableTarget } from "../../shared/edge/push/unusable.ts";
import type { Webhooks } from "../../shared/edge/push/webhook.ts";
import { noticingClosedConnections } from "../../shared/runtime/push/connections.ts";
import { loopbackNames } from "../http/web-pages.ts";

export interface Admission {
  /** `ORIGIN=SECRET` for a webhook, and the URL of an SQS queue. */
  readonly allowTargets?: readonly string[] | undefined;
  /** By `secretVariable`. */
  readonly secrets?: Readonly<Record<string, string | undefined>> | undefined;
  /** Callers from other machines must not reach this machine's ports through the service. */
  readonly isOpened?: boolean | undefined;
}

export const secretVariable = (name: string): string => `CAIRN_SECRET_${name.toUpperCase().replaceAll(/\W/g, "_")}`;

export function localSenders(
  { allowTargets = [], secrets = {}, isOpened = false }: Admission,
  send: Webhooks["send"],
): Omit<Senders, "functions"> {
  const isAllowed = (url: string, entry: string): boolean =>
    allowTargets.includes(entry) || (!isOpened && isLoopback(url));
  const endpoints = new Map<string, (url: string) => SqsQueue>();
  return {
    webhooks: {
      send: noticingClosedConnections(send),
      secretFor: async (origin, name) => {
        if (!isAllowed(origin, `${origin}=${name}`)) throw notListed(`${origin}=SECRET_NAME`);
        const value = secrets[secretVariable(name)];
        if (value) return value;
        throw new UnusableTarget(
          `the service has no such secret: start it with the variable ${secretVariable(name)}, or with the option secrets of startCairn`,
        );
      },
    },
    sqs: async (url) => {
      if (!isAllowed(url, url)) throw notListed(url);
      const { sqsQueues } = await import("../../shared/runtime/push/sqs.ts");
      const { origin: endpoint, hostname } = new URL(url);
      const region = /^sqs\.([\w-]+)\.amazonaws\.com/.exec(hostname)?.[1];
      // Only AWS gets the user's credentials.
      const identity = region === undefined ? { region: "us-east-1", credentials: madeUp() } : { region };
      const queueAt = endpoints.getOrInsertComputed(endpoint, () => sqsQueues({ endpoint, ...identity }));
      return queueAt(url);
    },
  };
}

const madeUp = (): { accessKeyId: string; secretAccessKey: string } => ({
  accessKeyId: "local",
  secretAccessKey: "local",
});

const isLoopback = (url: string): boolean => loopbackNames.includes(new URL(url).hostname);

const notListed = (entry: string): UnusableTarget =>
  new UnusableTarget(`it is not listed: start the service with --allow-target ${entry}`);
