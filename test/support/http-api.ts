/** A service in the test's own process, behind a real HTTP server: for tests of what arrives over a connection. */
import { afterAll } from "vitest";
import { startCairn } from "../../local/index.ts";
import { type Client, client } from "./http/client.ts";

export async function useHttpApi(): Promise<{ readonly baseUrl: string; readonly client: Client }> {
  const { url, stop } = await startCairn();
  afterAll(stop);
  return { baseUrl: url, client: client(() => url) };
}
