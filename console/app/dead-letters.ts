/**
 * Only a dead-letter queue's messages say where they came from, and reading them is too expensive to repeat every few seconds. But the
 * list of queues is live, and tells when such a queue has changed. Only then are its messages read again.
 */

import { useRef } from "preact/hooks";
import { deadLetterQueuesOf } from "../../client/src/queues/matching.ts";
import { sourcesOf } from "../../shared/diagnosis/diagnosis.ts";
import { type Origins, type OwnDeadLetters, originsOf, ownDeadLetters } from "../../shared/diagnosis/failing.ts";
import { type Api, nullIfMissing } from "../../shared/diagnosis/pages.ts";
import type { ListedQueue } from "../../shared/diagnosis/problems.ts";
import { forEachQueue, type Loaded, useLive } from "./load.ts";
import { readQueue } from "./setting-actions.tsx";

/** It changes whenever a message arrives or leaves. */
const versionOf = ({ depth, enqueued }: ListedQueue): string => `${depth} ${enqueued}`;

/** The origins of the dead-letter queues that have changed since the first list. A view counts the others itself. */
export class ChangedOrigins {
  readonly byQueue = new Map<string, Origins>();
  #versions: Map<string, string> | undefined;

  async update(api: Api, all: readonly ListedQueue[]): Promise<void> {
    this.#versions ??= new Map(all.map((listed) => [listed.queue, versionOf(listed)]));
    const versions = this.#versions;
    const changed = all.filter(
      (listed) =>
        listed.depth !== "0" && versions.get(listed.queue) !== versionOf(listed) && sourcesOf(listed, all).length > 0,
    );
    await forEachQueue(changed, async (listed) => {
      this.byQueue.set(listed.queue, await originsOf(api, listed.queue));
      versions.set(listed.queue, versionOf(listed));
    });
  }
}

/** The failed jobs of one queue. */
export function useFailedJobs(listed: ListedQueue): Loaded<OwnDeadLetters> {
  const known = useRef(new Map<string, { readonly version: string; readonly origins: Origins }>()).current;
  const names = deadLetterQueuesOf(listed);
  return useLive(async (api) => {
    for (const name of names) {
      const found = await readQueue(api, name).catch(nullIfMissing);
      if (found === null || found.depth === "0") known.delete(name);
      else if (known.get(name)?.version !== versionOf(found))
        known.set(name, { version: versionOf(found), origins: await originsOf(api, name) });
    }
    return ownDeadLetters(listed, (name) => known.get(name)?.origins);
  }, names.join());
}
