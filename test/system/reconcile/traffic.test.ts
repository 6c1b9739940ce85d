// tags: nightly not-on-postgres-store not-on-dynamodb
import { describe, it } from "vitest";
import { useMysql } from "../../support/mysql.ts";
import { flavours } from "../../support/needs/mysql.ts";
import { usePostgres } from "../../support/postgres.ts";
import { itInRelease } from "../../support/suite/release-only.ts";
import { isFull, isLong } from "../../support/suite/size.ts";
import { LONG_LIMIT_MS } from "../../support/suite/time-limit.ts";
import { payThrough, type Twist } from "./banks.ts";
import { onMysql } from "./mysql.ts";
import { onPostgres, openSite, type StoreKind } from "./site.ts";

const postgres = usePostgres();
const usual: readonly Twist[] = ["none", "older backup", "early start", "killed command"];
const eachTwist: readonly Twist[] = isLong
  ? [...usual, ...usual, "no backup", ...usual, "30 hours", "none", "none", ...usual]
  : [...usual, "no backup", "30 hours"];
/** The other twists concern the log, which is the same for each kind of store. */
const ofStores: readonly Twist[] = ["older backup", "early start", "killed command"];
const twistsOf = (kind: StoreKind): readonly Twist[] =>
  !isFull ? ["killed command"] : isLong || kind === "sqlite" ? eachTwist : ofStores;
const kinds: readonly StoreKind[] = isFull ? ["sqlite", "postgres", "dynamodb"] : ["sqlite"];
/** Beside other files, twenty restores take over ten minutes. */
const limit = isLong ? { timeout: 3 * LONG_LIMIT_MS } : {};

describe.each(flavours.slice(0, 1))("with one bank on PostgreSQL and one on %s", limit, (flavour) => {
  const mysql = useMysql(flavour);

  const pay = async (kind: StoreKind, twists: readonly Twist[]): Promise<void> => {
    const site = await openSite(kind, postgres);
    const options = { recoverEverySeconds: 2 };
    await payThrough(site, [await onPostgres(site, postgres, options), await onMysql(site, mysql, options)], twists);
  };

  it.each(kinds)("each transfer is credited once and in order, through restores of a store in %s", (kind) =>
    pay(kind, twistsOf(kind)),
  );

  itInRelease("each transfer is credited once, through restores of torn backups of DynamoDB", () =>
    pay(
      "dynamodb",
      Array.from({ length: isLong ? 20 : 2 }, () => "torn backup"),
    ),
  );
});
