/** The groups before the end of a pick list. A search that begins there must not deliver their later messages. */
import { GROUPS_PER_LIST } from "../../../domain/limits.ts";
import { MANY_PASSED, type PickList, type StoredDigests } from "../../../domain/pick-list.ts";
import { putListGroups } from "../../../records/pick-list.ts";
import type { Context } from "../../base/context.ts";
import { DIGEST_BYTES, findDigests, groupDigest, newId } from "../../messages/backlog/span-groups.ts";

/** Groups, of which some may be known only by their digests. */
export class GroupSet {
  readonly #names: Set<string>;
  /** By the id of their record. */
  readonly #stored: Map<string, Buffer>;

  constructor(names: readonly string[] = [], stored: readonly (readonly [string, Buffer])[] = []) {
    this.#names = new Set(names);
    this.#stored = new Map(stored);
  }

  /** May count a group twice after `addAll`. */
  get size(): number {
    return [...this.#stored.values()].reduce((sum, { length }) => sum + length / DIGEST_BYTES, this.#names.size);
  }

  /** Undefined unless all are known. */
  get names(): readonly string[] | undefined {
    return this.#stored.size === 0 ? [...this.#names] : undefined;
  }

  has(group: string): boolean {
    return this.#names.has(group) || this.#hasDigestOf(group);
  }

  add(group: string): void {
    if (!this.has(group)) this.#names.add(group);
  }

  delete(group: string): void {
    this.#names.delete(group);
  }

  addAll(other: GroupSet): void {
    for (const [id, digests] of other.#stored) this.#stored.set(id, digests);
    for (const group of other.#names) this.add(group);
  }

  /** Whether that record has all the groups. */
  isStoredAs(id: string): boolean {
    return this.#stored.size === 1 && this.#stored.has(id) && this.#unstored().length === 0;
  }

  digests(): Buffer {
    return Buffer.concat([...this.#stored.values(), ...this.#unstored().map(groupDigest)]);
  }

  #unstored(): readonly string[] {
    return [...this.#names].filter((group) => !this.#hasDigestOf(group));
  }

  #hasDigestOf(group: string): boolean {
    if (this.#stored.size === 0) return false;
    const digest = groupDigest(group);
    return [...this.#stored.values()].some((digests) => digests.includes(digest));
  }
}

/** Undefined if the list does not know them. A restored table or a replica may lack the record of their digests. */
export const groupsBefore = async (context: Context, { groups, digests }: PickList): Promise<GroupSet | undefined> => {
  if (digests === undefined) return groups && new GroupSet(groups);
  const found = await findDigests(context, digests.id);
  return found && new GroupSet([], [[digests.id, found]]);
};

/** Every acquire reads them. */
const MAX_HEADS = 16;

const headName = (group: string): string => groupDigest(group).toString("base64url");

/** The list has seen no message of the group before this position. */
export const headOf = (list: PickList | undefined, group: string): number => list?.heads[headName(group)] ?? 0;

/** Keeps the positions of the groups that begin last, because those save the most reading. `found` is in the order of positions. */
export const keepHeads = (found: ReadonlyMap<string, number>, continued: PickList | undefined): PickList["heads"] => {
  const added = [...found].slice(-MAX_HEADS).map(([group, position]) => [headName(group), position] as const);
  return Object.fromEntries([...Object.entries(continued?.heads ?? {}), ...added].slice(-MAX_HEADS));
};

/** Every acquire reads the names. */
const MAX_NAMES_LENGTH = 600;

/** With more, writing their digests costs more than reading the passed batches again. */
const GROUPS_PER_PASSED = 2;

interface NewList {
  readonly passed: number;
  readonly headsEnd: number;
  /** Of the list that the new one continues. */
  readonly before: StoredDigests | undefined;
}

/** Returns what a new list says about its groups: their names, the record of their digests, or nothing. */
export const keepGroups = async (
  context: Context,
  groups: GroupSet,
  { passed, headsEnd, before }: NewList,
): Promise<Pick<PickList, "groups" | "digests">> => {
  const { names } = groups;
  if (names !== undefined && names.join("").length <= MAX_NAMES_LENGTH) return { groups: names };
  if (passed < MANY_PASSED || groups.size > Math.min(GROUPS_PER_LIST, GROUPS_PER_PASSED * passed)) return {};
  if (before !== undefined && groups.isStoredAs(before.id)) return { digests: { id: before.id, headsEnd } };
  const id = newId();
  await context.store.commit([putListGroups(id, groups.digests(), context.now())]);
  return { digests: { id, headsEnd } };
};
