/**
 * A final job is a message whose header `cairn-cohort` has the counts of a cohort. Only Cairn sets that header. Programs pass the headers
 * of one job on to the next, so a send that has it is not refused, but loses it.
 */
import { COHORT_HEADER, type FinalCounts, finalCountsIn } from "../../client/src/cohorts/header.ts";
import { TIMER_BODY_BYTES } from "./limits.ts";
import type { Message } from "./message.ts";

export const withCounts = ({ body, properties }: Message, counts: FinalCounts): Message => ({
  body,
  properties: { ...properties, headers: { ...properties.headers, [COHORT_HEADER]: JSON.stringify(counts) } },
});

export const withoutCounts = (message: Message): Message => {
  if (message.properties.headers?.[COHORT_HEADER] === undefined) return message;
  const { [COHORT_HEADER]: _, ...headers } = message.properties.headers;
  return { body: message.body, properties: { ...message.properties, headers } };
};

/** Undefined unless it is a final job. A stored message may have a forwarded header, even if no timer can have sent it. */
export const countsOfFinalJob = ({ body, properties }: Message): FinalCounts | undefined => {
  const { headers, cohort, deduplicationId } = properties;
  const fitsTimer = cohort === undefined && deduplicationId === undefined && body.length <= TIMER_BODY_BYTES;
  return fitsTimer ? finalCountsIn(headers) : undefined;
};
