/** How the store learns which databases keep a redo log. */
import { expect, it } from "vitest";
import { useApi } from "../../support/api.ts";
import { unique } from "../../support/names.ts";
import { expectOk, expectRefused } from "../../support/steps/moves.ts";
import { beat, newDatabaseId } from "../../support/steps/outboxes.ts";

const { client } = useApi();

const saying = (state: string) => ({ "cairn-redo-log": state });
const keepsLog = async (name: string) =>
  expectOk(await client.call<{ keepsLog?: true }>("GET", `/sessions/${name}`)).keepsLog;

it("keeps what a recovery has said, until another says otherwise", async () => {
  const id = newDatabaseId();
  expectOk(await beat(client, id, {}, saying("on")), 201);
  // An attach may say nothing about the log.
  expectOk(await beat(client, id));
  expectOk(await client.call("DELETE", `/outboxes/${id}`), 204);
  expectOk(await client.call("DELETE", `/sessions/db-${id}`), 204);
  expect(await keepsLog(`db-${id}`)).toBe(true);
  expectOk(await beat(client, id, undefined, saying("off")));
  expect(await keepsLog(`db-${id}`)).toBeUndefined();
});

it("ignores the header in a session that is not a database's", async () => {
  const name = unique("session");
  expectOk(await client.call("PUT", `/sessions/${name}`, { body: {}, headers: saying("on") }), 201);
  expect(await keepsLog(name)).toBeUndefined();
});

it("refuses any other value", async () => {
  expectRefused(await beat(client, newDatabaseId(), undefined, saying("yes")), "invalid-argument");
});
