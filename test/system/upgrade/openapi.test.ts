// tags: slow
import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { type Json, openApiBreaks } from "./openapi-breaks.ts";
import { fixture, type Release, since, withInterfaces } from "./releases.ts";

const documentOf = (release: Release): Json => JSON.parse(String(gunzipSync(fixture(release, "openapi.json.gz"))));
const released = documentOf("64775ed");

it.each(withInterfaces)("the API keeps what commit %s described", (release) => {
  const today = JSON.parse(readFileSync(new URL("../../../docs/openapi.json", import.meta.url), "utf8"));
  // A reject has the status `kept` only with `drop: false`, which 64775ed does not take.
  const kept = "post /deliveries/reject 200.application/json.outcomes[].status: more values";
  // No release before a50f4b1d took the empty prefix that it named as the default.
  const prefix = "get /dtx.query:xidPrefix: another default";
  const allowed = [...(release === "64775ed" ? [kept] : []), ...(since("a50f4b1d").includes(release) ? [] : [prefix])];
  // The changelog of 0.11.0 has the steps for these.
  const announced = /\.failIfLost: |\/(release|rollback)\.application\/json\.delaySeconds: another default/;
  expect(openApiBreaks(documentOf(release), today).filter((one) => !announced.test(one))).toEqual(allowed);
});

const enqueue = "paths /queues/{queue}/messages post";
const message = `${enqueue} requestBody content application/json schema properties messages items`;
const delivery = "components schemas Delivery";

const breaksAfter = (path: string, change: Json): string[] => {
  const changed = structuredClone(released);
  Object.assign(
    path.split(" ").reduce((at, key) => at[key], changed),
    change,
  );
  return openApiBreaks(released, changed);
};

it.each<[string, string, Json]>([
  ["get /health: removed", "paths", { "/health": undefined }],
  ["201: removed", `${enqueue} responses`, { 201: undefined }],
  ["other scopes", enqueue, { security: [{ sigv4: ["operate"] }] }],
  ["header:Session: required now", `${enqueue} parameters 0`, { required: true }],
  ["group: removed", `${message} properties`, { group: undefined }],
  ["group: required now", message, { required: ["body", "group"] }],
  ["group: another maxLength", `${message} properties group`, { maxLength: 100 }],
  ["group: another pattern", `${message} properties group`, { pattern: "^a" }],
  ["bodyEncoding: fewer values", `${message} properties bodyEncoding`, { enum: ["utf8"] }],
  ["deliveryMode: another default", `${message} properties deliveryMode`, { default: "transient" }],
  ["replyTo: removed", `${delivery} properties`, { replyTo: undefined }],
  ["body: optional now", delivery, { required: [] }],
  ["bodyEncoding: more values", `${delivery} properties bodyEncoding`, { enum: ["utf8", "base64", "hex"] }],
  ["body: string became null", `${delivery} properties body`, { type: ["string", "null"] }],
])("the comparison reports %s", (report, path, change) => {
  expect(breaksAfter(path, change).join("\n")).toContain(report);
});

it.each<[string, string, Json]>([
  ["a route", "paths", { "/new": { get: {} } }],
  ["an optional field", `${message} properties`, { color: { type: "string" } }],
  ["a wider field", `${message} properties group`, { type: ["string", "null"], maxLength: 1000 }],
  ["a field of a response", `${delivery} properties`, { color: { type: "string" } }],
])("the comparison allows %s", (_, path, change) => {
  expect(breaksAfter(path, change)).toEqual([]);
});
