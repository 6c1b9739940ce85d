// tags: slow
import { type DynamoDB, ResourceNotFoundException } from "@aws-sdk/client-dynamodb";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { RestoredTable } from "../../../cli/store/restored-table.ts";
import { changeHold } from "../../../shared/broker/restore/hold.ts";
import { memberDocument } from "../../../shared/domain/store-status.ts";
import { table as layout } from "../../../shared/resources.ts";
import { inSimulatedTime } from "../../simulation/scheduler/scheduler.ts";
import { callCairn, useCommandLine } from "../cli/cairn.ts";
import { startRestoring } from "./restoring.ts";

const line = useCommandLine();
const MINUTE_MS = 60_000;

const expiry = { TimeToLiveSpecification: { AttributeName: layout.timeToLiveAttribute, Enabled: true } };
const protection = {
  PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true },
  DeletionProtectionEnabled: true,
};

/** The restore ends after the command has asked twice. */
async function restoring(name: string, record = {}) {
  await line.table(name, record);
  const table = await startRestoring(line.endpoint);
  onTestFinished(table.stop);
  let calls = 0;
  table.isRestored = () => ++calls > 2;
  const run = (...args: readonly string[]) => callCairn([...args, "--table", name, "--endpoint", table.url]);
  return { table, run, repair: () => run("store", "repair") };
}

describe("cairn store repair", () => {
  it("waits for the table, sets what the restore has dropped, and can be repeated", async () => {
    const { table, repair } = await restoring("plain");
    const tag = { Key: "team", Value: "payments" };
    table.sourceTags = [tag, { Key: "aws:cloudformation:stack-name", Value: "Cairn" }];
    table.refusals.DescribeTable = ["ResourceNotFoundException"];
    table.refusals.UpdateContinuousBackups = ["ContinuousBackupsUnavailableException"];
    table.refusals.UpdateTable = ["ResourceInUseException"];

    expect(await repair()).toEqual({
      code: 0,
      out: expect.stringMatching(/^repaired;.*again: time to live, point-in-time recovery, deletion protection, the/s),
      err: expect.stringContaining("waiting for DynamoDB to restore the table plain"),
    });
    expect(table.settings).toEqual({ ...expiry, ...protection, Tags: [tag] });
    expect(await repair()).toMatchObject({ code: 0, err: "" });
  });

  it("needs no original", async () => {
    const { table, repair } = await restoring("orphan");
    table.sourceTags = undefined;

    expect(await repair()).toMatchObject({ code: 0, out: expect.not.stringContaining("tags") });
    expect(table.settings).toEqual({ ...expiry, ...protection });
  });

  it("gives a store that has had replicas a stream, and names it", async () => {
    const members = [memberDocument({ storeId: "p", table: "primary", role: "primary", state: "in-sync" })];
    const record = {
      id: "p",
      cl: "c",
      cc: "5",
      ci: "i",
      cp: "2",
      role: "primary",
      ms: JSON.stringify(members),
      rt: 60,
    };
    const { table, repair } = await restoring("primary", record);

    for (const _ of ["first", "second"])
      expect((await repair()).out).toMatch(/-c tableStream=arn:\S+\/primary\/stream\/1\n/);
    expect(table.settings.StreamSpecification).toEqual({ StreamEnabled: true, StreamViewType: "NEW_AND_OLD_IMAGES" });
  });

  it("reports the repair and sets the others if a setting is refused", async () => {
    const { table, repair } = await restoring("denied");
    table.refusals.UpdateTimeToLive = ["AccessDeniedException"];

    expect(await repair()).toEqual({
      code: 1,
      out: expect.stringMatching(/^repaired;/),
      err: expect.stringMatching(/still lacks time to live: AccessDeniedException.*run this command again/s),
    });
    expect(table.settings).toEqual(protection);
    expect((await repair()).code).toBe(0);
    expect(table.settings).toEqual({ ...expiry, ...protection });
  });

  it("sets only the time to live on an engine without backups", async () => {
    const { table, repair } = await restoring("local");
    table.refusals.DescribeContinuousBackups = ["UnknownOperationException"];

    expect((await repair()).code).toBe(0);
    expect(table.settings).toEqual(expiry);
  });

  it("leaves the time to live of a held store to the reconcile that ends the hold", async () => {
    const { table, run, repair } = await restoring("held");
    await changeHold(line.store("held"), { sinceMs: Date.now(), unsureUntilMs: 0, isNew: false }, Date.now());
    expect((await repair()).code).toBe(0);
    expect((await run("reconcile")).out).toContain("The store stays held");
    expect(table.settings).toEqual(protection);

    table.refusals.UpdateTimeToLive = ["AccessDeniedException"];
    expect(await run("reconcile", "--accept-losses")).toMatchObject({
      code: 1,
      err: expect.stringContaining("still lacks time to live"),
    });
    await run("reconcile", "--accept-losses", "--dry-run");
    expect(table.settings).toEqual(protection);
    expect((await run("reconcile", "--accept-losses")).out).toContain("no longer held");
    expect(table.settings).toEqual({ ...expiry, ...protection });
  });
});

describe("the wait for a table", () => {
  /** Returns how long it took, its error, and what it has said. */
  async function waitFor(describeTable: (waitedMs: number) => object) {
    const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    return inSimulatedTime(async () => {
      const startMs = Date.now();
      const client = { describeTable: async () => describeTable(Date.now() - startMs) } as unknown as DynamoDB;
      const error: unknown = await new RestoredTable(client, "restored").untilRestored().catch((thrown) => thrown);
      return { tookMs: Date.now() - startMs, error, said: write.mock.calls.map(([text]) => text) };
    });
  }

  it("lasts as long as the restore, and is never silent for long", async () => {
    const restoreMs = 300 * MINUTE_MS;
    const { tookMs, error, said } = await waitFor((ms) => ({
      Table: { TableStatus: ms < restoreMs ? "CREATING" : "ACTIVE" },
    }));

    expect(error).toBeUndefined();
    expect(tookMs).toBeGreaterThanOrEqual(restoreMs);
    expect(tookMs).toBeLessThan(restoreMs + MINUTE_MS);
    expect(said.length).toBeGreaterThan(200);
    expect(said.at(-1)).toMatch(/takes 20 minutes or more \(29\d min so far\)/);
  });

  it("ends within seconds if the name is wrong", async () => {
    const missing = new ResourceNotFoundException({ message: "not found", $metadata: {} });
    const { tookMs, error } = await waitFor(() => {
      throw missing;
    });

    expect(error).toBe(missing);
    expect(tookMs).toBeLessThan(15_000);
  });
});
