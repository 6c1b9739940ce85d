import type { ActivePage, PreparedPage } from "../../client/src/api.ts";
import { withQuery } from "../../client/src/query.ts";

/** The HTTP API of a local or deployed service. */
export interface Api {
  call<T>(
    method: "GET" | "POST" | "PATCH" | "DELETE",
    path: string,
    body?: object,
    headers?: Readonly<Record<string, string>>,
  ): Promise<T>;
  /** By the clock of the service, which the operator's may not agree with. */
  nowMs(): number;
}

/** For the `catch` of a call that reads something which may not exist. */
export function nullIfMissing(error: { readonly status?: number }): null {
  if (error.status === 404) return null;
  throw error;
}

/** For the `catch` of a call that needs a scope which the caller may lack. */
export const unlessForbidden = (error: { readonly status?: number }): Promise<undefined> | undefined =>
  error.status === 403 ? undefined : Promise.reject(error);

/** The longest page of the API. */
export const PAGE = 500;

interface Page {
  readonly cursor?: string;
  readonly unreadable?: readonly { readonly key: string }[];
}

/** The first page that has entries, or the last one. A search through many records also returns empty pages. */
export const firstPage = async <T extends Page>(
  service: Api,
  path: string,
  entriesOf: (page: T) => readonly object[],
): Promise<T> => (await allOf(service, path, entriesOf, 1)).last;

interface Listed<P, T> {
  readonly entries: readonly T[];
  /** The keys of the records that can't be read. */
  readonly unreadable: readonly string[];
  /** There may be further entries. */
  readonly more: boolean;
  readonly last: P;
}

/** The entries of all pages, or the first `most`. */
export const allOf = async <P extends Page, T>(
  service: Api,
  path: string,
  entriesOf: (page: P) => readonly T[],
  most = Number.POSITIVE_INFINITY,
): Promise<Listed<P, T>> => {
  const entries: T[] = [];
  const keys = new Set<string>();
  for (let cursor: string | undefined; ;) {
    const last: P = await service.call("GET", withQuery(path, { cursor }));
    entries.push(...entriesOf(last));
    for (const { key } of last.unreadable ?? []) keys.add(key);
    cursor = last.cursor;
    if (cursor !== undefined && entries.length < most) continue;
    return {
      entries: entries.slice(0, most),
      unreadable: [...keys],
      more: entries.length > most || cursor !== undefined,
      last,
    };
  }
};

export const preparedBranches = (service: Api) =>
  allOf(service, `/dtx?state=prepared&limit=${PAGE}`, (page: PreparedPage) => page.branches);

export const activeBranches = (service: Api) =>
  allOf(service, `/dtx?state=active&limit=${PAGE}`, (page: ActivePage) => page.branches);

/** The unfinished branches that this session has started, or all. */
export const branchesOf = async (service: Api, name?: string) => {
  const [prepared, active] = await Promise.all([preparedBranches(service), activeBranches(service)]);
  const isOwn = ({ session }: { readonly session?: string }): boolean => !name || session === name;
  const unreadable = [...new Set([...prepared.unreadable, ...active.unreadable])];
  return { prepared: prepared.entries.filter(isOwn), active: active.entries.filter(isOwn), unreadable };
};
