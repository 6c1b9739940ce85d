// tags: slow not-on-postgres-store
import { Webhook } from "standardwebhooks";
import { describe, expect, test, vi } from "vitest";
import { LocalFunctions } from "../../../local/push/functions.ts";
import { localSenders } from "../../../local/push/senders.ts";
import { readSettings } from "../../../local/settings.ts";
import { defaultPush } from "../../../shared/domain/push.ts";
import { createTargets } from "../../../shared/edge/push/targets.ts";
import { runCairn } from "../../system/cli/cairn.ts";
import { delivered, secret, startOrders, startReceiver } from "./support.ts";

const newSecret = `whsec_${Buffer.alloc(32, 7).toString("base64")}`;

async function hookTo(answer: Parameters<typeof startReceiver>[0]) {
  const { url, requests } = await startReceiver(answer);
  const orders = await startOrders({ secrets: { shop: `${newSecret} ${secret}`, short: "whsec_c2hvcnQ=" } });
  const target = { url: `${url}/in?from=cairn`, secret: "shop" };
  await orders.declare({ push: { target, concurrency: 1 } });
  return { ...orders, requests, target };
}

describe("a webhook", () => {
  test("gets a POST that standardwebhooks verifies, with both keys of a rotation", async () => {
    const { send, emptied, requests } = await hookTo((response) => response.writeHead(204).end());
    await send(
      { body: '{"item":"Käse"}', contentType: "application/json" },
      { body: "/wA=", bodyEncoding: "base64", contentType: "a\r\nx-added: 1" },
    );
    await emptied();

    expect(requests).toMatchObject([
      { method: "POST", url: "/in?from=cairn", headers: { "content-type": "application/json" } },
      { body: Buffer.of(255, 0), headers: { "content-type": "application/octet-stream" } },
    ]);
    const { body = "", headers = {} } = requests[0] ?? {};
    for (const key of [secret, newSecret]) expect(new Webhook(key).verify(body, headers)).toEqual({ item: "Käse" });
    expect(() => new Webhook(secret).verify(`${body} `, headers)).toThrow(/signature/);
  });

  test("gets the counts of a final job in a header, whatever the cohort's id, and no sender's own", async () => {
    const { send, endCohort, requests } = await hookTo((response) => response.end());
    const counts = await endCohort("Käse\r\n\u007f🧀");
    await expect.poll(() => requests).toHaveLength(1);
    await send({ body: "forwarded", headers: { "cairn-cohort": JSON.stringify(counts) } });
    await expect.poll(() => requests).toHaveLength(2);

    expect(requests.map(({ headers }) => JSON.parse(headers["cairn-cohort"] ?? "null"))).toEqual([counts, null]);
  });

  test("that fails gets the same id again after its Retry-After, and no answer or log has the secret", async () => {
    const orders = await hookTo((response) =>
      response.writeHead(orders.requests.length === 1 ? 503 : 200, { "retry-after": "3600" }).end(secret),
    );
    await orders.send("a");
    await orders.fails(/answered 503/);
    const leases = await orders.call("GET", "/queues/orders/messages");
    expect(JSON.stringify([await orders.listed(), leases, orders.log])).not.toContain(secret.slice(6));
    await orders.advanceTime(3_000);
    await orders.send("b");
    await expect.poll(async () => (await orders.listed())?.depth).toBe("1");
    await orders.advanceTime(600);
    await orders.emptied();

    expect(orders.requests.map(({ body }) => String(body))).toEqual(["a", "b", "a"]);
    expect(orders.requests[2]?.headers["webhook-id"]).toBe(orders.requests[0]?.headers["webhook-id"]);
  });

  test("that redirects or does not answer has failed", async () => {
    const { send, change, fails, requests, listed } = await hookTo((response, { body }) => {
      if (String(body) === "moved") response.writeHead(307, { location: "/elsewhere", "retry-after": "600" }).end();
    });
    await send("moved");
    await fails(/307, and redirects are not followed/);
    await change({ timeoutSeconds: 1 });
    await send("silent");
    await fails(/did not answer within 1 s: see push.timeoutSeconds/);

    expect(requests.map(({ url }) => url)).not.toContain("/elsewhere");
    expect(await listed()).toMatchObject({ depth: "2" });
  });

  test("that answers 410 is paused; `cairn queues` says so, and `cairn queue` how to resume it", async () => {
    const orders = await hookTo((response) => response.writeHead(orders.requests.length === 1 ? 410 : 200).end());
    const cairn = (...args: string[]) => runCairn(args, { CAIRN_URL: orders.url });
    await orders.send("a");
    await orders.fails(/410/);

    expect((await cairn("queues")).out).toMatch(
      /orders .*push is paused, and has failed for .*: the webhook answered 410/,
    );
    expect((await cairn("queue", "orders")).out).toContain("--set push.paused=false");
    expect((await cairn("queue", "orders", "--set", "push.paused=false")).out).toContain('"paused":false');
    await orders.emptied();
  });

  test("with a wrong secret or URL is refused when it is set, without quoting either", async () => {
    const { change, target, log, requests } = await hookTo(() => {});
    const errors = [];
    for (const wrong of [
      { secret },
      { secret: "other" },
      { secret: "short" },
      { url: target.url.replace("//", "//me:hidden@") },
    ]) {
      errors.push(await change({ target: { ...target, ...wrong } }).catch(String));
    }

    expect(errors).toEqual(
      [/not its value/, /CAIRN_SECRET_OTHER/, /at least 24/, /without a user/].map((text) =>
        expect.stringMatching(text),
      ),
    );
    for (const hidden of [secret, "c2hvcnQ", "hidden"]) expect([...errors, ...log].join()).not.toContain(hidden);
    expect(requests).toEqual([]);
  });
});

test.each([
  ["https://hooks.test/in", "shop", true, true],
  ["https://hooks.test/in", "other", false, false],
  ["http://hooks.test/in", "shop", false, false],
  ["https://hooks.test:444/in", "shop", false, false],
  ["https://hooks.test.other.test/in", "shop", false, false],
  ["http://localhost.other.test/in", "shop", false, false],
  ["http://localhost:3000/in", "shop", false, true],
  ["http://localhost:3000/in", "shop", true, false],
])("%s with the secret %s, on a service with tokens (%s), is called: %s", async (url, name, isOpened, isCalled) => {
  const send = vi.fn(async () => new Response());
  const { allowTargets } = readSettings({ CAIRN_ALLOW_TARGET: "https://Hooks.test:443/=shop" });
  const secrets = { CAIRN_SECRET_SHOP: secret, CAIRN_SECRET_OTHER: secret };
  const functions = new LocalFunctions(() => {}, AbortSignal.abort());
  const targets = createTargets({ ...localSenders({ allowTargets, secrets, isOpened }, send), functions });
  const target = { url, secret: name };

  expect(await targets.check(target)).toEqual(isCalled ? undefined : expect.stringContaining("--allow-target"));
  expect(await targets.call({ ...defaultPush, target }, [delivered(0)])).toMatchObject([
    { kind: isCalled ? "accepted" : "refused" },
  ]);
  expect(send).toHaveBeenCalledTimes(Number(isCalled));

  const route = { function: url, secret: name };
  expect(await targets.check(route)).toEqual(await targets.check(target));
  await targets.call({ ...defaultPush, target: route }, [delivered(0)]);
  expect(send).toHaveBeenCalledTimes(2 * Number(isCalled));
});

test("wrong options of a start are refused", () => {
  for (const wrong of ["https://hooks.test", "https://hooks.test/in=shop", `https://hooks.test=${secret}`]) {
    expect(() => readSettings({}, { allowTargets: [wrong] })).toThrow(/must be an origin.*SQS queue$/);
  }
  expect(() => readSettings({}, { push: ["orders"] })).toThrow(/like orders=/);
  expect(() => readSettings({}, { push: ["a=b", "a=c"] })).toThrow(/twice/);
});
