import type { Services } from "./account.ts";
import type { Request } from "./request.ts";

/** Cairn's client signs without AWS's SDK. This signs a call of an API again with the SDK's signer, and throws if the two differ. */
export async function checkSignature(
  { sqs }: Services,
  { method = "", url = "", headers, body }: Request,
): Promise<void> {
  // The routes refuse a call without a signature, unless they are public.
  if (headers.authorization === undefined) return;
  const [, names = "", signature] = /SignedHeaders=(\S+), Signature=(\w+)$/.exec(String(headers.authorization)) ?? [];
  const signed = names.split(";");
  const [path = "", search] = url.split(/\?(.*)/);
  const parameters = new URLSearchParams(search);
  const request = {
    method,
    protocol: "https:",
    hostname: String(headers.host),
    path,
    query: Object.fromEntries(parameters.keys().map((name) => [name, parameters.getAll(name)])),
    headers: Object.fromEntries(signed.map((name) => [name, String(headers[name])])),
    body,
  };
  // Each client of the SDK has a signer, which can sign for any service.
  const signer = await sqs.config.signer();
  const expected = await signer.sign(request, {
    signingService: "execute-api",
    signingDate: String(headers["x-amz-date"]).replace(/^(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"),
    signableHeaders: new Set(signed),
    // The signer adds this header, which API Gateway doesn't need.
    unsignableHeaders: new Set(["x-amz-content-sha256"]),
  });
  if (!expected.headers.authorization?.endsWith(`Signature=${signature}`)) {
    throw new Error(`the signature of ${method} ${url} is wrong`);
  }
}
