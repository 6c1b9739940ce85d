// tags: slow
/** What `cairn in-doubt` and `cairn decide` say about one transaction. */
import { expect, it } from "vitest";
import { startProxy } from "../../support/http/proxy.ts";
import { useHttpApi } from "../../support/http-api.ts";
import { newXid } from "../../support/names.ts";
import { expectOk, expectXa, newQueue, stateOf, take } from "../../support/steps/moves.ts";
import { idsOf } from "../../support/steps/outcomes.ts";
import { callCairn } from "./cairn.ts";

const { baseUrl, client: c } = await useHttpApi();

const cairn = (line: string, url = baseUrl) => callCairn([...line.split(" "), "--url", url]);

/** A transaction that takes the first of three jobs that were sent together. */
async function prepared(): Promise<string> {
  const xid = newXid();
  const queue = await newQueue(c, ["apples", "bananas", "cherries"]);
  expectXa(await c.prepare(xid, { accept: idsOf(await take(c, queue)) }), "XA_OK");
  return xid;
}

it("shows only the jobs that the transaction takes, and not the others of their batch", async () => {
  const { out } = await cairn(`in-doubt ${await prepared()}`);
  expect(out.match(/apples|bananas|cherries/g)).toEqual(["apples"]);
});

it.each([
  ["its manager", "commit", "rollback", "already committed"],
  ["its manager", "rollback", "commit", "already rolled back"],
  ["an operator", "commit", "rollback", "already committed by an operator"],
  ["an operator", "rollback", "commit", "already rolled back by an operator"],
] as const)("after %s has chosen %s, a decision says so", async (who, first, other, state) => {
  const xid = await prepared();
  expectOk(await (who === "an operator" ? c.heuristic(xid, first) : c[first](xid)));

  const said = `Transaction ${xid} is ${state}`;
  expect(await cairn(`decide ${xid} ${first} --reason x`)).toEqual({ code: 0, out: `${said}.\n`, err: "" });
  const err = `cairn: ${said}, not in doubt: nothing was changed.\n`;
  expect(await cairn(`decide ${xid} ${other} --reason x`)).toEqual({ code: 1, out: "", err });
});

it("a decision whose answer is lost succeeds", async () => {
  const [xid, proxy] = [await prepared(), await startProxy(baseUrl)];
  proxy.lose = (call) => {
    if (call.startsWith("GET")) return undefined;
    proxy.lose = undefined;
    return Promise.resolve();
  };

  const ran = await cairn(`decide ${xid} commit --reason x`, proxy.url);
  expect(ran).toMatchObject({ code: 0, out: expect.stringContaining("already committed by an operator") });
  expect(await stateOf(c, xid)).toBe("heuristically-committed");
});

it("a decision that the manager has contradicted is a problem, until the transaction is forgotten", async () => {
  const xid = await prepared();
  const isReported = async () => (await cairn("queues")).out.includes("1 transaction against the transaction manager");
  await cairn(`decide ${xid} rollback --reason x`);
  expect([await isReported(), (await cairn(`in-doubt ${xid}`)).code]).toEqual([false, 0]);

  await c.commit(xid);
  expect([await isReported(), (await cairn("queues")).code]).toEqual([true, 2]);
  const out = expect.stringMatching(/rolled back by an operator, against its manager.*forget.*repaired the data/s);
  expect(await cairn(`in-doubt ${xid}`)).toMatchObject({ code: 2, out });

  await cairn(`decide ${xid} forget`);
  expect(await isReported()).toBe(false);
});
