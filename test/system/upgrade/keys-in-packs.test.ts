// tags: nightly
/** Version 0.3 has packs, but refuses those with a group, a key or a priority. Neither client may lose its packs by that. */
import { createRequire } from "node:module";
import { afterAll, expect, it, onTestFinished, vi } from "vitest";
import { Cairn, type SendOptions } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { isPack, meetingOf, PARTS } from "../../client/crowd.ts";
import { client } from "../../support/http/client.ts";
import { usePostgres } from "../../support/postgres.ts";
import { type Service, startService } from "../../support/servers/service.ts";
import { drain, expectOk, expectXa, newQueue } from "../../support/steps/moves.ts";
import { packBody, packXids } from "../../support/steps/packs.ts";
import { withPriorities } from "../../support/steps/priorities.ts";
import { today, useRelease } from "./release-code.ts";

const root = useRelease("7dbf3cb1");
/** The service refuses to keep its store on a server with `fsync=off`. */
const postgres = usePostgres("fsync=on");

let starting: Promise<readonly [Service, Service]> | undefined;
afterAll(async () => void (await Promise.all(((await starting) ?? []).map((service) => service.stop()))));

/** The URLs of both versions, which share one store. */
const urlsOfServices = async (): Promise<Readonly<Record<"old" | "new", string>>> => {
  const env = {
    DYNAMODB_ENDPOINT: undefined,
    SQS_ENDPOINT: undefined,
    CAIRN_DATABASE: postgres.url,
    CAIRN_TABLE: "jobs",
  };
  starting ??= startService({ root, env }).then(async (old) => [old, await startService({ root: today, env })]);
  const [old, current] = await starting;
  return { old: old.baseUrl, new: current.baseUrl };
};

type Version = "old" | "new";

const plain = (): SendOptions => ({});
const mixed = (name: string, i: number): SendOptions =>
  [{ key: name }, { group: name }, { priority: 9 }, { priority: 0, key: name }][i] ?? {};

/** `route` says which version answers a call, as a gateway would during a deployment. */
const stage = async (route: (isForPack: boolean) => Version, code = { Cairn, withPostgres }) => {
  const urls = await urlsOfServices();
  const name = await newQueue(client(urls.new), [], withPriorities(3));
  const { fetch } = globalThis;
  let packs: number[] = [];
  const spy = vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    const { pathname, search } = new URL(String(url));
    const isForPack = isPack(pathname.split("/")[2] ?? "");
    const response = await fetch(urls[route(isForPack)] + pathname + search, request);
    if (isForPack && pathname.endsWith("/prepare")) packs.push(response.status);
    return response;
  });
  onTestFinished(() => spy.mockRestore());
  const cairn = new code.Cairn({ url: urls.new });
  const queue = cairn.queue(name);
  const errors: unknown[] = [];
  const options = { recoverEverySeconds: 0, onError: (error: unknown) => errors.push(error) };
  const sent: string[] = [];
  const db = await code.withPostgres(cairn, postgres.pool, options);
  await queue.stats();
  return {
    /** Runs four transactions at once. Returns the status of each pack that they have tried. */
    async send(fieldsOf: typeof mixed): Promise<readonly number[]> {
      const meet = meetingOf(PARTS.length);
      packs = [];
      const bodies = PARTS.map((part) => `${part}${sent.length}`);
      sent.push(...bodies);
      await Promise.all(
        bodies.map((body, i) => db.transaction((tx) => tx.send(queue, body, fieldsOf(body, i)).then(meet))),
      );
      return packs;
    },
    async expectAllSent(): Promise<void> {
      await db.stop();
      const found = (await drain(client(urls.new), name)).map(({ body }) => JSON.parse(body));
      expect([found.sort(), errors]).toEqual([sent.sort(), []]);
    },
  };
};

it("today's client packs only plain messages for the old service, and tries no others", async () => {
  const { send, expectAllSent } = await stage(() => "old");
  for (let round = 0; round < 2; round++) expect([await send(mixed), await send(plain)]).toEqual([[], [200]]);
  await expectAllSent();
});

it("while both versions answer, today's client keeps its plain packs, and tries others once a minute", async () => {
  let forPacks: Version = "old";
  const { send, expectAllSent } = await stage((isForPack) => (isForPack ? forPacks : "new"));
  // A pause of all packs would last a second, which must not pass by itself.
  const clock = vi.spyOn(Date, "now").mockReturnValue(Date.now());
  onTestFinished(() => clock.mockRestore());

  expect([await send(mixed), await send(plain)]).toEqual([[400], [200]]);
  forPacks = "new";
  expect([await send(plain), await send(mixed)]).toEqual([[200], []]);
  clock.mockReturnValue(Date.now() + 60_000);
  expect(await send(mixed)).toEqual([200]);
  await expectAllSent();
});

it("the old client keeps its packs with today's service", async () => {
  // Node loads it, because vitest transforms only files that have a tsconfig.json.
  const load = createRequire(`${root}/client/src/`);
  const { send, expectAllSent } = await stage(() => "new", { ...load("./index.ts"), ...load("./postgres.ts") });
  expect([await send(plain), await send(mixed), await send(plain)]).toEqual([[200], [], [200]]);
  await expectAllSent();
});

it.each([
  ["commits", ["c", "d", "b", "a"]],
  ["unpacks", ["d", "b", "a"]],
])("the old service %s a pack with groups, keys and priorities that today's has prepared", async (verb, expected) => {
  const urls = await urlsOfServices();
  const [old, current] = [client(urls.old), client(urls.new)];
  const queue = await newQueue(current, [], withPriorities(3));
  const fields = [{ priority: 0 }, { group: "g" }, { priority: 9 }, { priority: 9, key: "k" }];
  const { xid, parts } = packXids(PARTS.length);
  const body = packBody(PARTS.map((body, i) => ({ send: [[queue, { body, ...fields[i] }]] })));
  expectXa(await current.prepare(xid, body), "XA_OK");

  if (verb === "commits") expectXa(await old.commit(xid), "XA_OK");
  else
    for (const [i, part] of parts.entries()) expectXa(await (i === 2 ? old.rollback(part) : old.commit(part)), "XA_OK");

  expect(expectOk(await old.findKey(queue, "k")).messages).toMatchObject([{ body: "d" }]);
  expect((await drain(old, queue)).map(({ body }) => body)).toEqual(expected);
});
