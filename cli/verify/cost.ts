export interface Usage {
  readonly calls: number;
  readonly wru: number;
  readonly rru: number;
}

/** By the list prices of `docs/reference/cost.md`. `npm run check` compares the two. */
export const dollarsPerMillion = ({ calls, wru, rru }: Usage): number => calls * 2.6 + wru * 0.625 + rru * 0.125;

/** No answer says where a service runs, so the address must: it is one of API Gateway, or the operator has named its region. */
export const isInAws = (url: string, region: string | undefined): boolean =>
  region !== undefined || new URL(url).hostname.includes(".execute-api.");
