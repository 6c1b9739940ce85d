// tags: slow nightly-on-newest-postgres
/** The outbox in a database whose encoding is not UTF-8. */
import { describe, expect, it } from "vitest";
import { open, serviceFor, WAYS } from "./opening.ts";
import { useApplications } from "./rig.ts";

const newApp = await useApplications();

describe.each(WAYS)("%s", (way) => {
  const start = async (encoding: string) => {
    const { pool } = await newApp(encoding);
    return { pool, ...(await open(pool, { ...(await serviceFor(way)), recoverEverySeconds: 0 })) };
  };

  it.each(["LATIN1", "SQL_ASCII", "EUC_JP"])("a transaction in %s sends any character", async (encoding) => {
    const { db, jobs, errors } = await start(encoding);
    const text = "é€語😀";
    await db.transaction(async (tx) => {
      await tx.send(jobs, { text }, { group: text, headers: { text } });
      await db.within(tx.client).send(jobs, text, { key: text, contentType: "text/plain" });
    });
    await db.flush();

    expect(await Array.fromAsync(jobs.messages())).toMatchObject([
      { body: text, key: text },
      { body: { text }, group: text, headers: { text } },
    ]);
    expect(errors).toEqual([]);
  });

  it("in LATIN1, a group is the same for a trigger, a send and a cohort", async () => {
    const { pool, db, jobs, bodies } = await start("LATIN1");
    await pool.query(
      `insert into cairn.cairn_outbox (queue, body, options, set_aside) values ('jobs', '1', '{"group":"café"}', 'why')`,
    );
    await db.transaction((tx) => tx.send(jobs, 2, { group: "café" }));
    const member = db.transaction(async (tx) =>
      tx.send(jobs, 3, { group: "café", cohort: await tx.beginCohort(jobs, "end") }),
    );
    await expect(member).rejects.toThrow("has the same group");
    expect(await bodies()).toEqual([]);

    await db.resolveSetAside("send");
    await db.flush();
    expect(await bodies()).toEqual([1, 2]);
  });

  it("in SQL_ASCII, a row with invalid UTF-8 is set aside, and stops no other", async () => {
    const { pool, db, jobs, bodies } = await start("SQL_ASCII");
    await pool.query(String.raw`insert into cairn.cairn_outbox (queue, body, options) values
      ('jobs', '"é😀"', null), ('jobs', E'"caf\xe9"', null), (E'j\xe9', '1', null), ('jobs', '1', E'{"key":"\xed\xa0\x80"}'), ('jobs', '2', null)`);

    await expect(db.flush()).rejects.toThrow(/2 for queue jobs .* not valid UTF-8; 1 for queue j_ /);
    expect(await bodies()).toEqual(["é😀", 2]);
    expect(await jobs.cancelJob("other")).toBe("none");
  });
});
