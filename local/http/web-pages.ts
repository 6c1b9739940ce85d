import type { IncomingHttpHeaders } from "node:http";

export const loopbackNames: readonly string[] = ["127.0.0.1", "localhost", "[::1]"];

/** By default, nginx replaces the Host header, so that the console's own Origin looks foreign. */
export const PASS_HOST =
  "If that page is Cairn's console behind a proxy, let the proxy pass on the Host header. In nginx, write: proxy_set_header Host $http_host;";

/**
 * Returns why a request is refused: a web page of another origin made the browser send it. Any page that a developer opens can
 * send requests to 127.0.0.1, and a local service without tokens requires no credentials.
 */
export function foreignPage(headers: IncomingHttpHeaders, otherNames: readonly string[]): string | undefined {
  const names = [...loopbackNames, ...otherNames];
  const { host = "", origin, "sec-fetch-site": site } = headers;
  // Behind a forwarded port, the caller knows another port than the service.
  const [, name = "", calledPort = ""] = /^(.*?)(:\d+)?$/.exec(host.toLowerCase()) ?? [];
  // DNS rebinding: the page's own host name resolves to 127.0.0.1, so the browser sees a single origin.
  if (!names.includes(name))
    return `the Host header is "${host}": call the service as localhost, or allow this name with --allow-host or CAIRN_ALLOW_HOST`;
  if (origin !== undefined) {
    const isOwn = names.some((own) => origin.replace(/^https?:/, "") === `//${own}${calledPort}`);
    return isOwn ? undefined : `a web page of another origin (${origin}) sent this. ${PASS_HOST}`;
  }
  // Browsers send no Origin for links, images and scripts. "none": the user typed the address.
  if (site !== undefined && site !== "same-origin" && site !== "none") return "a web page of another origin sent this";
  return undefined;
}
