// tags: slow
/** The command reports no success for an answer that isn't Cairn's. */
import { expect, it } from "vitest";
import { foreignAnswers } from "../../support/http/foreign-answers.ts";
import { startProxy } from "../../support/http/proxy.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { callCairn } from "./cairn.ts";

const service = await useHttpApi();

it("says so if the URL leads to something else", async () => {
  const proxy = await startProxy(service.baseUrl);
  proxy.rule = () => foreignAnswers["an empty 200"];
  const commands = ["send q 1", "create q", "delete q", "purge q --all", "queues", "in-doubt", "timer cancel q key"];
  const results = await Promise.all(commands.map((line) => callCairn(line.split(" "), { CAIRN_URL: proxy.url })));

  expect(results).toEqual(
    commands.map(() => ({ code: 1, out: "", err: expect.stringContaining("is not Cairn's answer") })),
  );
});

it("repeats a send that a proxy has answered", async () => {
  const proxy = await startProxy(service.baseUrl);
  const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: proxy.url });
  await cairn("create", "q");
  const answers = [foreignAnswers["an empty 200"], foreignAnswers["a redirect"], foreignAnswers[404]];
  proxy.rule = (call) => call.startsWith("POST") && answers.shift();

  expect(await cairn("send", "q", "1")).toMatchObject({ code: 0 });
  expect((await service.client.getQueue("q")).body).toMatchObject({ stats: { available: "1" } });
});
