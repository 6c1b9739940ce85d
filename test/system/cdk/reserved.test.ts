// tags: nightly
/** When the account has no execution left, only the routes of functions with a reservation answer. */
import { Template } from "aws-cdk-lib/assertions";
import { expect, onTestFinished, test, vi } from "vitest";
import { withDynamo } from "../../../client/src/dynamodb.ts";
import { Cairn } from "../../../client/src/index.ts";
import { useDynamo } from "../../client/support/dynamo.ts";
import { useQuietPace } from "../../client/support/pace.ts";
import { aMinuteLater, down, intercept, useShops } from "../../client/support/shop.ts";
import { referenced, resourcesOf, testApp } from "./synthesized.ts";

const newShop = useShops();
const dynamo = useDynamo();
useQuietPace();

const template = Template.fromStack(testApp({ reservedConcurrency: 5 }).stack);
const { Resources } = template.toJSON();
const behind = (value: unknown) => Resources[String(referenced(value))].Properties;
const reserved = resourcesOf(template, "AWS::ApiGatewayV2::Route")
  .filter(([, { Properties }]) => behind(behind(Properties.Target).IntegrationUri).ReservedConcurrentExecutions === 5)
  .map(([, { Properties }]) => String(Properties.RouteKey));

/** Returns the calls that are throttled from now on. */
function useUpExecutions(): readonly string[] {
  const throttled: string[] = [];
  const patterns = reserved.map((key) => new RegExp(`^${key.replaceAll(/\{\w+\}/g, "[^/]+")}$`));
  const ordinary = globalThis.fetch;
  const spy = vi.spyOn(globalThis, "fetch").mockImplementation(async (url, request) => {
    const [path, pass] = [new URL(String(url)).pathname, () => ordinary(url, request)];
    const call = `${request?.method} ${path}`;
    if (patterns.some((pattern) => pattern.test(call))) return aMinuteLater({ path, body: "", pass }) || pass();
    throttled.push(call);
    return Response.json({ message: "Service Unavailable" }, { status: 503 });
  });
  onTestFinished(() => spy.mockRestore());
  return throttled;
}

const databases = {
  PostgreSQL: async (shop) => (cairn: Cairn) => shop.open({}, undefined, cairn),
  DynamoDB: async ({ name }) => {
    await dynamo.createTable(name);
    return (cairn: Cairn) =>
      withDynamo(cairn, dynamo.client(), { table: name, recoverEverySeconds: 0, onError: () => {} });
  },
} satisfies Record<string, (shop: Awaited<ReturnType<typeof newShop>>) => unknown>;

test.each(Object.entries(databases))("a new process recovers with %s by reserved routes alone", async (_, prepare) => {
  const shop = await newShop();
  const openWith = await prepare(shop);
  const open = () => openWith(new Cairn({ url: shop.url, retryForMs: 0 }));
  // Each send has its own process, because one that has met the outage would use the outbox.
  const sendAndDie = async (body: string) => {
    const dying = await open();
    await dying.transaction((tx) => tx.send(shop.name, body)).finally(() => dying.stop({ withinMs: 0 }));
  };
  let losesPrepare = false;
  const endOutage = intercept(({ path, pass }) => {
    if (path.endsWith("/prepare")) return losesPrepare && pass().then(down);
    return /\/(commit|rollback)$/.test(path) && down();
  });
  await sendAndDie("committed");
  losesPrepare = true;
  await expect(sendAndDie("rolled back")).rejects.toThrow();
  endOutage();
  expect((await shop.call("GET", "/dtx")).branches).toHaveLength(2);

  const throttled = useUpExecutions();
  await (await open()).recoveryHandler();
  vi.mocked(fetch).mockRestore();

  expect(throttled).toEqual([]);
  expect((await shop.call("GET", "/dtx")).branches).toEqual([]);
  expect(await shop.bodies()).toEqual(["committed"]);
});

test("no reserved route waits, or prepares: a reservation is also a limit", () => {
  expect(reserved.toSorted()).toEqual([
    "GET /dtx",
    "GET /dtx/{xid}",
    "GET /sessions/{session}",
    "GET /store/status",
    "POST /dtx/{xid}/commit",
    "POST /dtx/{xid}/forget",
    "POST /dtx/{xid}/heuristic",
    "POST /dtx/{xid}/rollback",
    "POST /recovery",
    "PUT /sessions/{session}",
  ]);
});
