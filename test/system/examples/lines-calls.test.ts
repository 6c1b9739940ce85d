import { expect, it } from "vitest";
import { Lost, Refused, send } from "../../../examples/lines/calls.ts";
import { foreignAnswers } from "../../support/http/foreign-answers.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { useHttpApi } from "../../support/http-api.ts";

const { baseUrl } = await useHttpApi();

it.each(Object.entries(foreignAnswers))("the demo takes %s for a lost answer", async (_, answer) => {
  const proxy = await startProxy(baseUrl);
  const calls: string[] = [];
  proxy.rule = (call) => calls.push(call) > 0 && answer;

  await expect(send(proxy.url, {}, "POST", "/dtx/1.aa./commit", {})).rejects.toThrow(Lost);

  expect(calls).toEqual(["POST /dtx/1.aa./commit"]);
});

it("the demo takes Cairn's own answers and refusals", async () => {
  expect(await send(baseUrl, {}, "PUT", "/queues/lines", {})).toMatchObject({ queue: "lines" });
  await expect(send(baseUrl, {}, "POST", "/dtx/1.aa./commit", {})).rejects.toThrow(Refused);
});
