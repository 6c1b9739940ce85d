/** Reads the messages of a transaction, and decides it, for the command and the console. It also runs in a browser. */
import type { Branch, BranchMessages } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";
import { isUnfinished, type Unfinished } from "./descriptions.ts";
import type { Api } from "./pages.ts";
import { branchPath, queuePath } from "./paths.ts";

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

/** Returns undefined if this call has decided it. Otherwise it says what the branch is: `isRefused` unless it has that outcome. */
export const decideBranch = async (service: Api, seen: Branch, outcome: "commit" | "rollback", reason: string) => {
  const path = branchPath(seen.xid);
  let branch = seen;
  try {
    if (seen.state === "prepared") return void (await service.call("POST", `${path}/heuristic`, { outcome, reason }));
  } catch (error) {
    if (![404, 409].includes(Object(error).status)) throw error;
    // Another decision has come first, or an earlier attempt of this one, whose answer was lost.
    branch = await service.call("GET", path);
  }
  const found = isUnfinished(branch) ? branch.outcome : branch.state === "committed" ? "commit" : "rollback";
  const by = branch.state.startsWith("heuristically") ? " by an operator" : "";
  const state = found === undefined ? branch.state : `already ${found === "commit" ? "committed" : "rolled back"}${by}`;
  const isRefused = found !== outcome;
  const text = `Transaction ${branch.xid} is ${state}${isRefused ? ", not in doubt: nothing was changed" : ""}.`;
  return { isRefused, text };
};
