import { hasSignsOfFunction } from "../../client/src/platform.ts";

/** A function is frozen after its response, so nothing would fire the store's timers there, or renew the leases of its jobs. */
export function refuseFunctions(caller: string, instead: string): void {
  if (!hasSignsOfFunction()) return;
  throw new Error(
    `${caller} needs a process that keeps running, but this is a function (Lambda, Vercel, Cloud Run functions or Cloudflare Workers), where nothing would fire its timers. Deploy Cairn to AWS, or run cairn start on a server, and connect with ${instead}`,
  );
}
