/** Reads the messages of a transaction, for the command and the console. It also runs in a browser. */
import type { BranchMessages } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import type { Unfinished } from "./descriptions.ts";
import type { Api } from "./pages.ts";
import { queuePath } from "./paths.ts";

/** A publish may reach thousands of queues, and each takes a call. */
const QUEUES_READ = 10;

export interface MessagesInBranch {
  readonly messages: readonly (BranchMessages["messages"][number] & { readonly queue: string })[];
  readonly more: boolean;
}

export const messagesInBranch = async (service: Api, { xid, operations }: Unfinished): Promise<MessagesInBranch> => {
  const queues = [...new Set(operations.map(({ queue }) => queue))];
  const pages = await Promise.all(
    queues.slice(0, QUEUES_READ).map(async (queue) => ({
      queue,
      ...(await service.call<BranchMessages>("GET", withQuery(`${queuePath(queue)}/branch`, { xid }))),
    })),
  );
  return {
    messages: pages.flatMap(({ queue, messages }) => messages.map((message) => ({ ...message, queue }))),
    more: queues.length > QUEUES_READ || pages.some(({ more }) => more),
  };
};
