// tags: nightly
/** Each connection of the command leads to this test's server, whatever its address. The header `Host` shows where it was meant to go. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { newFolder } from "../disk/rig.ts";
import { environmentOf } from "../rehearsal/aws/lambda.ts";
import { runCairn } from "./cairn.ts";

const network = new URL("../rehearsal/aws/network.mjs", import.meta.url).href;

/** A DynamoDB without tables. If it is not `answering`, it breaks each connection. */
async function fakeDynamo(answering = true) {
  const hosts = new Set<string | undefined>();
  const server = createServer((request, response) => {
    hosts.add(request.headers.host);
    if (answering) response.writeHead(400).end(JSON.stringify({ __type: "ResourceNotFoundException" }));
    else response.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const unset = { AWS_ENDPOINT_URL: "", AWS_ENDPOINT_URL_DYNAMODB: "", AWS_PROFILE: "" };
  const own = { ...environmentOf("operator", port), ...unset, NODE_OPTIONS: `--import=${network}` };
  const run = (args: readonly string[], env: object) => runCairn(["store", ...args], { ...own, ...env });
  return { hosts, host: `127.0.0.1:${port}`, url: `http://127.0.0.1:${port}`, run };
}

const inRegion = ["status", "--region", "eu-west-1"];

const configWith = (url: string): string => {
  const file = join(newFolder(), "config");
  writeFileSync(file, `[default]\nendpoint_url = ${url}\n`);
  return file;
};

it.each<[string, readonly string[], (url: string) => object]>([
  ["--region uses AWS_ENDPOINT_URL", inRegion, (url) => ({ AWS_ENDPOINT_URL: url })],
  ["--region uses AWS_ENDPOINT_URL_DYNAMODB", inRegion, (url) => ({ AWS_ENDPOINT_URL_DYNAMODB: url })],
  ["--region uses a profile's endpoint_url", inRegion, (url) => ({ AWS_CONFIG_FILE: configWith(url) })],
  [
    "a table of AWS_REGION uses AWS_ENDPOINT_URL",
    ["status", "--table", "in-no-folder"],
    (url) => ({ AWS_ENDPOINT_URL: url }),
  ],
  [
    "table:NAME@REGION uses AWS_ENDPOINT_URL",
    ["identify", "table:cairn@eu-west-1"],
    (url) => ({ AWS_ENDPOINT_URL: url }),
  ],
])("%s, and its error names that endpoint", async (_, args, envWith) => {
  const { hosts, host, url, run } = await fakeDynamo();
  const { code, err } = await run(args, envWith(url));
  expect([...hosts]).toEqual([host]);
  expect([code, err]).toEqual([1, expect.stringContaining(`there is no such table (at ${url})`)]);
});

it("the error names an endpoint that does not answer", async () => {
  const { url, run } = await fakeDynamo(false);
  const { code, err } = await run(inRegion, { AWS_ENDPOINT_URL: url });
  expect([code, err]).toEqual([1, expect.stringContaining(`(at ${url})`)]);
});
