/** A service in the application's process neither ends that process nor warns without a reason. */
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { givenWarnings } from "../../../client/src/warn.ts";
import { embedCairn, startCairn } from "../../../local/index.ts";

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

/** It can't even be converted to a string. */
const thrown: unknown = Object.create(null);

function fail(): never {
  throw thrown;
}

const callbacks: [string, () => Promise<never>][] = [
  ["throws", fail],
  ["rejects", async () => fail()],
];

async function embed() {
  const cairn = await embedCairn({ execProtocol() {}, closed: false }, { log() {} });
  onTestFinished(() => cairn.stop());
  return cairn;
}

it.each(callbacks)("startCairn survives a log and a pushed function, each of which %s", async (_, callback) => {
  const printed = vi.spyOn(console, "error").mockReturnValue();
  const service = await startCairn({ log: callback, push: { jobs: callback } });
  onTestFinished(service.stop);
  const queue = new Cairn({ url: service.url }).queue("jobs");
  await queue.declare();
  await queue.send(1);

  await expect
    .poll(() => printed.mock.calls)
    .toContainEqual(["cairn: the function of jobs failed: a thrown object", thrown]);
});

it.each(callbacks)("the mount answers 500 if authorize %s", async (_, authorize) => {
  const request = new IncomingMessage(new Socket());
  const response = new ServerResponse(request);
  await (await embed()).console<IncomingMessage>("/", { authorize })(request, response);

  expect(response.statusCode).toBe(500);
});

it("in Cloud Run, embedCairn doesn't ask for the option serverless, which only a db has", async () => {
  vi.stubEnv("K_SERVICE", "shop");
  givenWarnings.clear();
  await embed();

  expect([...givenWarnings]).toEqual([]);
});
