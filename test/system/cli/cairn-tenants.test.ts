// tags: nightly
import { expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { client } from "../../support/http/client.ts";
import { useService } from "../../support/service.ts";
import { take } from "../../support/steps/moves.ts";
import { callCairn } from "./cairn.ts";

const service = useService();
const cairn = (...args: string[]) => callCairn(args, { CAIRN_URL: service.baseUrl });

it("creates a queue with tenants, sends for them, and shows them and their floods as text", async () => {
  const tenant = "acme\u001b[2J";
  expect(await cairn("create", "runs", "--set", "tenants=true")).toMatchObject({ code: 0 });
  await cairn("send", "runs", "1", `--tenant=${tenant}`);
  await cairn("timer", "set", "runs", "nightly", "2", "--in=1h", "--tenant=other");
  expect((await cairn("messages", "runs")).out).toMatch(/ tenant +body\n.* acme \[2J +1\n/);
  expect((await cairn("timer", "show", "runs", "nightly")).out).toMatch(/^tenant +other$/m);
  expect((await cairn("queue", "runs")).out).not.toMatch(/^floods/m);

  await new Cairn({ url: service.baseUrl }).queue("runs").sendAll(Array(150).fill({ body: 1, tenant }));
  expect((await cairn("queue", "runs")).out).toMatch(
    /^tenants +take turns, with up to 6 floods at once\nfloods +acme \[2J \(151\)$/m,
  );
  expect(await cairn("send", "runs", "1", "--tenant=a", "--group=g")).toMatchObject({
    code: 1,
    err: expect.stringContaining("can't be used with group"),
  });
});

it("sets, shows and removes a limit for each tenant, and sends with one", async () => {
  await cairn("create", "plans", "--set", "tenants=true", "--set", "max-per-tenant=1");
  for (const body of ["1", "2", "3"]) await cairn("send", "plans", body, "--tenant=paid", "--max-per-tenant=2");
  expect(await take(client(service.baseUrl), "plans", 3, 600)).toHaveLength(2);

  expect((await cairn("queue", "plans")).out).toMatch(/^maxPerTenant +1 message of a tenant at once$/m);
  expect((await cairn("queue", "plans")).out).toContain("1 message waiting for their tenant's limit (paid)");
  expect((await cairn("send", "plans", "1", "--max-per-tenant=2")).err).toContain("needs a tenant");
  expect(await cairn("change", "plans", "--set", "maxPerTenant=null")).toMatchObject({ code: 0 });
  expect((await cairn("queue", "plans")).out).not.toContain("maxPerTenant");
});
