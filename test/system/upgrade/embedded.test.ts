// tags: nightly
/** An application moves from the last release's `cairn start --database` or `embedCairn` to today's `embedCairn`, without a stop. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { usePostgres } from "../../support/postgres.ts";
import { startService } from "../../support/servers/service.ts";
import { openApplication, patiently } from "../embedded/instances.ts";
import { useRelease } from "./release-code.ts";
import { lastWithInterfaces } from "./releases.ts";

const old = useRelease(lastWithInterfaces);
const postgres = usePostgres("fsync=on");

/** A module for `--push`, and the bodies that it has got. */
function newHandler() {
  const folder = mkdtempSync(join(tmpdir(), "cairn-embedded-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [module, file] = [join(folder, "handler.mjs"), join(folder, "pushed")];
  writeFileSync(file, "");
  writeFileSync(
    module,
    `import { appendFileSync } from "node:fs";
    export const handler = async ({ Records }) => appendFileSync(${JSON.stringify(file)}, Records.map(({ body }) => " " + body).join(""));`,
  );
  // A push arrives at least once.
  const pushed = () => [...new Set(readFileSync(file, "utf8").match(/\d+/g))].map(Number).toSorted((a, b) => a - b);
  return { module, pushed };
}

it("instances join and leave beside the release, which pushes their messages", async () => {
  const application = await openApplication(postgres.pool);
  const { module, pushed } = newHandler();
  const serve = async () => {
    const env = {
      CAIRN_DATABASE: postgres.url,
      CAIRN_TABLE: undefined,
      DYNAMODB_ENDPOINT: undefined,
      SQS_ENDPOINT: undefined,
    };
    const service = await startService({ root: old, env, args: ["--push", `hooks=${module}`] });
    onTestFinished(async () => void (await service.stop()));
    return service;
  };
  const leave = async (instance: typeof oldClient) => {
    instance.signal("SIGTERM");
    expect(await instance.ended).toBe(0);
  };

  const service = await serve();
  const oldClient = await application.start(old, service.baseUrl);
  await application.goesOn(oldClient);
  const first = await application.start();
  await application.goesOn(oldClient, first);
  await leave(first);
  await application.goesOn(oldClient);
  const [second, third] = await Promise.all([application.start(), application.start()]);
  await application.goesOn(oldClient, second, third);
  await expect.poll(pushed, patiently).toEqual(expect.arrayContaining(await application.ids("sales")));
  await leave(oldClient);
  expect(await service.stop()).toBe(0);
  await application.goesOn(second, third);
  await leave(second);

  const { c, sales } = await application.expectAgreement(third);
  await expect.poll(() => c.recover(), patiently).toEqual([]);
  await leave(third);
  // The messages for the module have waited for a service that can push them.
  const again = await serve();
  await expect.poll(pushed, patiently).toEqual(sales);
  for (const output of [
    service.output(),
    again.output(),
    ...[oldClient, first, second, third].map(({ errors }) => errors()),
  ])
    expect(output).not.toMatch(/Unreadable|internal-error|invalid-argument|not-found|TypeError/);
});

it("an instance takes over the store that the release has embedded, and the work that its kill has left", async () => {
  const application = await openApplication(postgres.pool);
  const released = await application.start(old);
  await application.goesOn(released);
  const current = await application.start();
  await application.goesOn(released, current);
  released.signal("SIGKILL");
  await released.ended;
  await application.goesOn(current);

  await application.expectAgreement(current);
  for (const { errors } of [released, current]) expect(errors()).not.toMatch(/Unreadable|internal-error|TypeError/);
});
