/**
 * A stored pack holds the deliveries of its parts, and the room for their messages. If a process prepares the same work again without
 * asking for its parts, its own pack makes that fail. Recovery later removes all traces, so only the calls show it.
 */
import { isPack, isPart, partsOf } from "../../client/support/crowd.ts";

interface Work {
  readonly accept?: readonly string[];
  readonly enqueue?: readonly { readonly messages: readonly { readonly body: string }[] }[];
}

export class StoredPacks {
  /** By the id of a delivery, or the body of a message. */
  readonly #packs = new Map<string, string>();
  readonly #askedFor = new Set<string>();

  noteStored(pack: string, body: string): void {
    for (const name of namesIn(JSON.parse(body))) this.#packs.set(name, pack);
  }

  isStored(pack: string): boolean {
    return [...this.#packs.values()].includes(pack);
  }

  /** Give it each call that a process makes, even one that never arrives. Returns a stored pack that the call overlooks. */
  overlookedBy(path: string, body: string): string | undefined {
    const [, route, xid = "", verb = "prepare"] = path.split("/");
    if (isPart(xid)) this.#askedFor.add(xid);
    if (route !== "dtx" || verb !== "prepare" || isPack(xid) || body === "") return undefined;
    const request: Work & { readonly prepare?: readonly Work[] } = JSON.parse(body);
    return (request.prepare ?? [request])
      .flatMap(namesIn)
      .flatMap((name) => this.#packs.get(name) ?? [])
      .find((pack) => !partsOf(pack).some((part) => this.#askedFor.has(part)));
  }
}

const namesIn = ({ accept = [], enqueue = [] }: Work): readonly string[] => [
  ...accept,
  ...enqueue.flatMap(({ messages }) => messages.map(({ body }) => body)),
];
