import { afterEach, describe, expect, it, vi } from "vitest";
import { itemBytes, mustNotExist, type Write } from "../../../shared/records/write.ts";
import { Unavailable } from "../../../shared/store/port.ts";
import { useTable } from "../../support/tables/table.ts";

const table = useTable("dynamodb");

const put = (sk: string, bytes: number): Write => ({
  kind: "put",
  key: { pk: "a", sk },
  item: { b: new Uint8Array(bytes) },
  require: [mustNotExist],
});

const conflict = () =>
  Object.assign(new Error("a transaction is in progress"), { name: "TransactionConflictException", $metadata: {} });

afterEach(() => {
  vi.restoreAllMocks();
});

describe("a write that meets others at every attempt", () => {
  it("goes on as long as the call has time", async () => {
    vi.spyOn(Math, "random").mockReturnValue(0);
    let attempts = 0;
    table.around(async (_, send) => {
      attempts += 1;
      if (attempts < 30) throw conflict();
      return send();
    });
    expect(await table.call().store.commit([put("patient", 1)])).toEqual({ done: true });
  });

  it("is given up when the call's time is over, and says why", async () => {
    let aheadMs = 0;
    const { now } = Date;
    vi.spyOn(Date, "now").mockImplementation(() => now() + aheadMs);
    vi.spyOn(Math, "random").mockReturnValue(0);
    const { store } = table.call(10_000);
    table.around(async () => {
      aheadMs += 3_000;
      throw conflict();
    });
    const error = await store.commit([put("impatient", 1)]).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(Unavailable);
    expect((error as Error).cause).toMatchObject({ name: "TransactionConflictException" });
    expect(aheadMs).toBe(12_000);
  });
});

it("a request that the table throttles at every attempt is Unavailable", async () => {
  vi.spyOn(Math, "random").mockReturnValue(0);
  let attempts = 0;
  table.around(async () => {
    attempts += 1;
    throw Object.assign(new Error("too fast"), {
      name: "ProvisionedThroughputExceededException",
      $metadata: { httpStatusCode: 400 },
    });
  });
  await expect(table.call().store.read({ pk: "a", sk: "b" })).rejects.toBeInstanceOf(Unavailable);
  expect(attempts).toBe(4);
});

describe("the receipt", () => {
  it("counts a refused write by the larger of the record and what was to be put", async () => {
    await table.call().store.commit([put("large", 2_500)]);
    const small = table.call().store;
    expect((await small.commit([{ ...put("large", 1), kind: "delete" }])).done).toBe(false);
    expect(small.receipt.wru).toBe(3);
  });

  it("agrees with our count of a record's bytes", async () => {
    const base = { t: "é", n: 123, b: new Uint8Array(5), l: ["a", 1, { m: true, z: null }] };
    // Around one write unit, a wrong sum would change the bill.
    for (const filler of [880, 960, 1100]) {
      const item = { ...base, f: "x".repeat(filler) };
      const key = { pk: "SIZE", sk: String(filler) };
      const { store } = table.call();
      await store.commit([{ kind: "put", key, item, require: [] }]);
      expect(store.receipt.wru).toBe(Math.ceil(itemBytes({ ...item, ...key, w: "12345678" }) / 1024));
    }
  });

  it("counts every write of a transaction twice", async () => {
    await table.call().store.commit([put("there", 2_500)]);
    const { store } = table.call();
    expect((await store.commit([put("there", 1), put("missing", 1_500)])).done).toBe(false);
    expect(store.receipt.wru).toBe(2 * (3 + 2));
  });

  it("counts each conflict", async () => {
    let attempts = 0;
    table.around(async (_, send) => {
      attempts += 1;
      if (attempts < 3) throw conflict();
      return send();
    });
    const { store } = table.call();
    await store.commit([{ ...put("conflict", 1), require: [] }]);
    expect(store.receipt.wru).toBe(3);
  });
});
