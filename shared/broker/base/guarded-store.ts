import { sameKey } from "../../records/keys.ts";
import type { Key, Write } from "../../records/write.ts";
import type { Store } from "../../store/port.ts";

/** Another attempt at the same work was first and has recorded its result. */
export class AlreadyProcessed extends Error {
  override readonly name = "AlreadyProcessed";
}

/** A store whose commits throw `AlreadyProcessed` when the condition on the guard record fails. */
export interface GuardedStore extends Store {
  /** Committed writes of the guard record. */
  readonly committed: ReadonlySet<Write>;
}

export const guardStore = (store: Store, guard: Key): GuardedStore => {
  const committed = new Set<Write>();
  return {
    committed,
    read: (key, consistency) => store.read(key, consistency),
    readAll: (keys, consistency) => store.readAll(keys, consistency),
    query: (query) => store.query(query),
    incrementCounter: (write) => store.incrementCounter(write),
    commit: async (writes) => {
      const commit = await store.commit(writes);
      if (!commit.done && commit.failures.some(({ write: { key } }) => sameKey(key, guard))) {
        throw new AlreadyProcessed(`another attempt has processed ${guard.sk}`);
      }
      if (commit.done) for (const write of writes) if (sameKey(write.key, guard)) committed.add(write);
      return commit;
    },
  };
};

export const hasCommitted = ({ committed }: GuardedStore, kind: Write["kind"]): boolean =>
  [...committed].some((write) => write.kind === kind);
