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

/** The longest page of the API. */
export const PAGE = 500;

interface Page {
  readonly cursor?: string;
  readonly unreadable?: readonly { readonly key: string }[];
}

/** All pages of a list. */
export async function* pagesOf<T extends Page>(service: Api, path: string): AsyncGenerator<T> {
  let cursor: string | undefined;
  do {
    const page: T = await service.call("GET", withQuery(path, { cursor }));
    yield page;
    cursor = page.cursor;
  } while (cursor !== undefined);
}

/** The first page that has entries, or the last one. A search through many records also returns empty pages. */
export const firstPage = async <T extends Page>(
  service: Api,
  path: string,
  entriesOf: (page: T) => readonly object[],
): Promise<T> => {
  let page = await service.call<T>("GET", path);
  while (entriesOf(page).length === 0 && page.cursor !== undefined) {
    page = await service.call<T>("GET", withQuery(path, { cursor: page.cursor }));
  }
  return page;
};

/** The entries of all pages, and the keys of the records that can't be read. */
export const allOf = async <P extends Page, T>(
  service: Api,
  path: string,
  entriesOf: (page: P) => readonly T[],
): Promise<{ readonly entries: readonly T[]; readonly unreadable: readonly string[] }> => {
  const entries: T[] = [];
  const keys: string[] = [];
  for await (const page of pagesOf<P>(service, path)) {
    entries.push(...entriesOf(page));
    keys.push(...(page.unreadable ?? []).map(({ key }) => key));
  }
  return { entries, unreadable: keys };
};

export const preparedBranches = (service: Api) =>
  allOf(service, `/dtx?state=prepared&limit=${PAGE}`, (page: PreparedPage) => page.branches);

export const activeBranches = (service: Api) =>
  allOf(service, `/dtx?state=active&limit=${PAGE}`, (page: ActivePage) => page.branches);
