// tags: nightly
/** What commit 83ad294a was the first to store. The other `data*.test.ts` test the rest of its data. */
import { describe, expect, it } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { runsOf } from "../../support/steps/history.ts";
import { bodiesOf, expectOk } from "../../support/steps/moves.ts";
import { cancelKey } from "../../support/steps/running.ts";
import { copiesSince, useCopies } from "./serve-copy.ts";

const { serve } = useCopies();

describe.each(copiesSince("83ad294a"))("a %s that commit %s wrote", (kind, release) => {
  const open = () => serve(kind, release);

  it("groups failures by their causes as the release did, and a saved title selects only its group", async () => {
    const { c, old, url } = await open();
    expect(old.answers.causes).toHaveLength(3);
    const groups = old.answers.causes.map((group: { error: string }) => ({
      ...group,
      error: group.error.replace(/ +\(no cause\)$/, ""),
    }));
    expect(expectOk(await c.summary("causes-letters")).groups).toMatchObject(groups);

    const { error } = old.answers.causes.find((group: { error: string }) => group.error.includes("no price"));
    expect(await new Cairn({ url }).queue("causes-letters").purge({ where: { error } })).toBe(1);
    expect(await bodiesOf(c, "causes-letters")).toEqual(["no stock", "no cause"]);
  });

  it("shows the trace of each run, and the time of a job's progress", async () => {
    const { c, old } = await open();
    expect(await runsOf(c, "causes")).toMatchObject(Array(3).fill({ traceId: "4bf92f3577b34da6a3ce929d0e0e4736" }));
    const [job] = expectOk(await c.findKey("running", "halfway")).messages;
    expect(job?.progressAt).toMatch(/^2025-01-01T/);
    expect(job?.progressAt).toBe(old.answers.halfway[0].progressAt);
  });

  it("cancels the jobs that the record of their key had no room for", async () => {
    const { c, wait } = await open();
    expect(expectOk(await cancelKey(c, "displaced", "k"))).toEqual({ removed: 6 });
    wait(3_600);
    expect(await bodiesOf(c, "displaced")).toEqual([]);
  });
});
