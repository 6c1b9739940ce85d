import { admit } from "../cohorts/members.ts";
import { messageOf, Reject } from "../errors.ts";
import { fieldsOf, type Message } from "../message.ts";
import { decodeBody, validate } from "../sending/encoding.ts";
import type { Leased, Leases } from "./leases.ts";

export interface Read<T> {
  readonly message: Message<T>;
  /** The schema has refused the body, or has thrown. A newer worker may take it, so this is an ordinary failed attempt. */
  readonly invalid?: { readonly error: unknown } | undefined;
}

/** Makes the handler's message. Undefined if no worker could decode its body. Such a message is reported, and never dropped. */
export const read = async <T>(
  leases: Leases<T>,
  leased: Leased,
  report: (error: unknown) => void,
): Promise<Read<T> | undefined> => {
  const { form, lost } = leased;
  leases.watch(leased);
  let body: unknown;
  try {
    body = decodeBody(form);
  } catch (cause) {
    const next = (await leases.reject(leased, messageOf(cause), { unreadable: true }).catch(report))
      ? "It was moved to the dead-letter queue"
      : "It stays in the queue, ahead of the later messages of its group, and is retried each hour: purge the message";
    const what = `message ${form.messageId} of queue ${leases.queue} can't be read: ${messageOf(cause)}`;
    report(new Reject(`${what}. ${next}`, { cause }));
    return undefined;
  }
  const rest = {
    ...fieldsOf(form),
    deliveryId: form.deliveryId,
    queue: leases.queue,
    deliveryCount: form.deliveryCount,
    ...(form.lastDelivery && { lastDelivery: true }),
    signal: lost.signal,
  };
  try {
    return { message: admit({ body: await validate(leases.schema, body), ...rest }) };
  } catch (error) {
    return { message: { body: body as T, ...rest }, invalid: { error } };
  }
};
