import { expect, it, onTestFinished, vi } from "vitest";
import { JSON_CONTAINERS, JSON_DEPTH } from "../../../shared/domain/limits.ts";
import { readJson } from "../../../shared/edge/http/json.ts";
import { jsonIn } from "../../../shared/edge/sqs/text.ts";

const read = (body: string) => readJson({ headers: {}, body, isBase64Encoded: false });
const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);
const wide = (containers: number): string => `[${Array(containers - 1).fill("{}")}]`;

it.each([
  ["deep lists", nested(JSON_DEPTH + 1), "levels deep"],
  ["deep objects", '{"a":'.repeat(JSON_DEPTH + 1), "levels deep"],
  ["deep lists after a string that ends with a backslash", `["\\\\",${nested(JSON_DEPTH)}]`, "levels deep"],
  ["many objects", wide(JSON_CONTAINERS + 1), "lists and objects"],
])("%s are refused before they are parsed", (_, json, cause) => {
  const parse = vi.spyOn(JSON, "parse");
  onTestFinished(() => parse.mockRestore());
  const results = [read(json), jsonIn(json)];

  expect(parse.mock.calls.length).toBe(0);
  expect(results).toMatchObject([{ refusal: "invalid-argument", detail: expect.stringContaining(cause) }, undefined]);
});

it.each([
  ["the deepest lists", nested(JSON_DEPTH)],
  ["the most objects", wide(JSON_CONTAINERS)],
  ["brackets in a string, after a quote", JSON.stringify({ body: `"${nested(JSON_DEPTH + 1)}` })],
])("%s are parsed", (_, json) => {
  expect(Object.keys(read(json))).toContain("value");
});
