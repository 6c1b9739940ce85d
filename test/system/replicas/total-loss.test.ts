// tags: slow
import { expect, it } from "vitest";
import { report } from "../../simulation/history/verdict.ts";
import { useCluster } from "../../support/cluster.ts";
import { isLong } from "../../support/suite/size.ts";
import { totalLoss } from "./loss.ts";

const RUNS = Number(process.env.REPLICA_RUNS ?? (isLong ? 3 : 1));
const first = Number(process.env.SEED ?? 1);

const underTest = useCluster();

it.each(Array.from({ length: process.env.SEED === undefined ? RUNS : 1 }, (_, i) => first + i))(
  "after the primary is lost, the promoted replica has all acknowledged changes, and each of them completely (SEED=%i)",
  async (seed) => {
    const { anomalies, wrongs, line } = await totalLoss(underTest, seed);
    process.stdout.write(`total loss, SEED=${seed}: ${line}\n`);
    expect(
      report(anomalies.slice(0, 5))
        .replaceAll(/x{100,}/g, "…")
        .replaceAll(/^(.{400}).*$/gm, "$1…"),
    ).toBe("");
    expect(wrongs).toEqual([]);
  },
);
