/** What `cairn queues` and the console read about the whole store. It also runs in a browser. */
import type { StoreStatus } from "../../client/src/api.ts";
import { listQueues, OLD_SECONDS } from "./diagnosis.ts";
import { checkOutboxes, inOutbox } from "./outboxes.ts";
import { type Api, preparedBranches, unlessForbidden } from "./pages.ts";
import { API_TERMS, age, counted } from "./words.ts";

export const readOverview = async (service: Api, oldSeconds: number, terms = API_TERMS) => {
  const [{ entries: queues, unreadable }, { entries: branches }, ofOutboxes, holdReason] = await Promise.all([
    listQueues(service),
    preparedBranches(service),
    checkOutboxes(service, oldSeconds),
    findHold(service),
  ]);
  const oldMs = service.nowMs() - oldSeconds * 1_000;
  const inDoubt = branches.filter(({ state, preparedAt }) => state === "prepared" && Date.parse(preparedAt) <= oldMs);
  const contradicted = branches.filter((branch) => branch.contradicted);
  const [oldest] = inDoubt.map(({ preparedAt }) => preparedAt).toSorted();
  const ofTransactions = [
    contradicted.length > 0 &&
      `An operator has decided ${counted(contradicted.length, "transaction")} against the transaction manager, so ${terms.message}s and rows disagree.`,
    oldest !== undefined &&
      `${counted(inDoubt.length, "transaction")} in doubt, for up to ${age(oldest, service.nowMs())}: no consumer gets the ${terms.message}s before a decision.`,
  ].filter((line) => line !== false);
  return { queues, unreadable, inDoubt, contradicted, ofTransactions, ofOutboxes, holdReason };
};

/** The part of it that concerns one queue. */
export const aroundQueue = async (service: Api, queue: string) => {
  const [holdReason, outboxes] = await Promise.all([findHold(service), checkOutboxes(service, OLD_SECONDS)]);
  return { holdReason, inOutbox: inOutbox(outboxes, queue, OLD_SECONDS) };
};

/** Why the store is held, if it is. A caller who may not read the status still gets the rest of a report. */
const findHold = (service: Api): Promise<StoreStatus["holdReason"]> =>
  service.call<StoreStatus>("GET", "/store/status").then(({ holdReason }) => holdReason, unlessForbidden);
