/** The fields of a message under plain names, with its times in the browser's time zone. */
import type { ComponentChildren, VNode } from "preact";
import type { Message } from "../../../client/src/api.ts";
import { messageState } from "../../../shared/diagnosis/descriptions.ts";
import { nowMs } from "../api.ts";
import { elapsed, Time } from "../format.tsx";
import { linkTo } from "../links.ts";
import { Card, Facts, Link } from "../parts.tsx";

type DeadLetter = NonNullable<Message["deadLetter"]>;

const DEATHS: Readonly<Record<DeadLetter["reason"], string>> = {
  rejected: "its consumer rejected it",
  "max-deliveries": "it had no attempt left",
  expired: "it expired",
  "queue-deleted": "its queue was deleted",
};

export const DeadLetterFacts = ({
  queue,
  reason,
  note,
  deliveryCount,
  deadLetteredAt,
  firstEnqueuedAt,
}: DeadLetter): VNode => (
  <Card title="Dead letter">
    <Facts
      rows={[
        ["From", <Link key="queue" to={["queues", queue]} />],
        ["Why", DEATHS[reason] ?? reason],
        // After a delivery, the note is an error, which has a card of its own.
        deliveryCount === 0 && ["Note", note],
        ["Attempts", deliveryCount],
        ["First sent", time(firstEnqueuedAt)],
        ["Failed for good", time(deadLetteredAt)],
      ]}
    />
  </Card>
);

export function Properties({ queue, message }: { readonly queue: string; readonly message: Message }): VNode {
  const { key, xid, deadLetter } = message;
  return (
    <Card title="Properties">
      <Facts
        rows={[
          ["Id", message.messageId],
          ["State", deadLetter && !message.deliveryCount ? "dead letter" : messageState(message, nowMs())],
          ["Key", key && <a href={linkTo(["queues", deadLetter?.queue ?? queue], { key })}>{key}</a>],
          message.group !== key && ["Group", message.group],
          ["Tenant", message.tenant],
          ["Tenant's limit", message.maxPerTenant],
          ["Priority", message.priority],
          [deadLetter ? "Arrived here" : "Sent", time(message.enqueuedAt)],
          ["Sent with a delay of", seconds(message.delaySeconds)],
          ["Due", time(message.availableAt)],
          ["Expires after", seconds(message.ttlSeconds)],
          ["Attempts", message.deliveryCount || undefined],
          ["Started", time(message.leasedAt)],
          ["Consumer", message.consumer],
          ["Session", message.session],
          ["Lease ends", time(message.leaseExpiresAt)],
          ["Transaction", xid && <Link to={["transactions", xid]} />],
          ["Content type", message.contentType],
          ["Correlation id", message.correlationId],
          ["Reply to", message.replyTo],
          ["Deduplication id", message.deduplicationId],
          ["Delivery mode", message.deliveryMode],
          ["Sequence", message.sequence],
        ]}
      />
    </Card>
  );
}

const time = (at: string | undefined): ComponentChildren => at && <Time at={at} form="second" />;

const seconds = (count: number | undefined): string | undefined => (count ? elapsed(1_000 * count) : undefined);
