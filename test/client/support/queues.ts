import { Cairn, type Queue, type SomeSettings } from "../../../client/src/index.ts";
import { unique } from "../../support/names.ts";

/** Creates a queue of a unique name, through a client of its own. */
export async function createdQueue(service: { readonly baseUrl: string }, settings: SomeSettings = {}): Promise<Queue> {
  const queue = new Cairn({ url: service.baseUrl }).queue(unique());
  await queue.declare(settings);
  return queue;
}
