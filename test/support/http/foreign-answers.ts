/** What proxies, gateways and other services answer in Cairn's place. None says anything about the call. */

const json = { "content-type": "application/json" };
const answer = (status: number, text: string, headers: Record<string, string> = {}) => ({ status, text, headers });

export const foreignAnswers = {
  "an empty 200": answer(200, ""),
  "an empty 202": answer(202, ""),
  "a login page": answer(200, "<!doctype html><title>Sign in</title>", { "content-type": "text/html" }),
  "foreign JSON": answer(200, '{"ok":true,"status":"ok","messages":"none","outcomes":null,"xa":true}', json),
  "JSON's null": answer(200, "null", json),
  "a body that is cut short": answer(200, '{"xa":"XA_OK","messages":[{"messageId":"1"', json),
  "a redirect": answer(303, "", { location: "/sign-in" }),
  "404": answer(404, "404 page not found\n"),
  "404 with a code": answer(404, '{"code":"not-found","message":"no such route"}', json),
  "Cairn's 404 for a changed path": answer(
    404,
    '{"code":"not-found","retryable":false,"detail":"there is no route for the path /prefix/queues"}',
    json,
  ),
  "408": answer(408, "Request Timeout"),
  "429": answer(429, '{"message":"Too Many Requests"}', json),
  "502": answer(502, "Bad Gateway"),
};

export type ForeignAnswer = keyof typeof foreignAnswers;
