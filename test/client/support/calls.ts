/** Faults in the client's calls to Cairn. */
import { type MockInstance, vi } from "vitest";
import type { exchange } from "../../../client/src/http/transport.ts";
import { onTestFinished, runningTest } from "./side-by-side.ts";

export type Rule = (call: {
  origin?: string;
  path: string;
  body: string;
  headers?: Readonly<Record<string, string>>;
  pass: () => Promise<Response>;
}) => Promise<Response> | undefined | false;

/** By test. */
const rules = new Map<unknown, Rule>();
let spy: MockInstance | undefined;

/** Lets `rule` answer the test's calls to Cairn, until the test ends or the result is called. */
export function intercept(rule: Rule): () => void {
  const [test, ordinary] = [runningTest(), globalThis.fetch];
  if (rules.size === 0) {
    spy = vi.spyOn(globalThis, "fetch").mockImplementation((url, request) => {
      const pass = () => ordinary(url, request);
      const { origin, pathname: path } = new URL(String(url));
      const [body, headers] = [String(request?.body ?? ""), Object(request?.headers)];
      return rules.get(runningTest())?.({ origin, path, body, headers, pass }) || pass();
    });
  }
  rules.set(test, rule);
  const end = () => {
    if (rules.delete(test) && rules.size === 0) spy?.mockRestore();
  };
  onTestFinished(end);
  return end;
}

/** An embedded client doesn't use `fetch`, so its calls need this wrapper to meet the rules. */
export const interceptable =
  (send: typeof exchange): typeof exchange =>
  async (url, request) => {
    const pass = async () => {
      const { status, headers, text } = await send(url, request);
      return Object.defineProperty(new Response(text || null, { status }), "headers", { value: headers });
    };
    const { origin, pathname: path } = new URL(url);
    const response = await rules.get(runningTest())?.({
      origin,
      path,
      body: request.body ?? "",
      headers: request.headers,
      pass,
    });
    if (!response) return send(url, request);
    return { status: response.status, headers: response.headers, text: await response.text() };
  };

export const down = (): Promise<never> => Promise.reject(new TypeError("fetch failed"));

export const never = (): Promise<never> => new Promise(() => {});

/** Recovery takes branches for a minute older than they are. */
export const aMinuteLater: Rule = ({ path, pass }) =>
  path === "/dtx" &&
  pass().then(({ body }) => new Response(body, { headers: { date: new Date(Date.now() + 60_000).toUTCString() } }));
