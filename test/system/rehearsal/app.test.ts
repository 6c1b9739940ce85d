// tags: slow needs-lambda
/** The two stacks of `cdk/app.ts`, as a user deploys them from a clone. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import settings from "../../../cdk.json" with { type: "json" };
import type { Deliveries } from "../../../client/src/api.ts";
import { usePostgres } from "../../support/postgres.ts";
import { isFull } from "../../support/suite/size.ts";
import { copyRepository, type Project, repository, useFolder } from "../packages/project.ts";
import { type Assembly, readAssembly } from "./aws/assembly.ts";
import { ADMINISTRATOR } from "./aws/iam.ts";
import { DATABASE_HOST, FUNCTION } from "./aws/lambda.ts";
import { type Rehearsal, rehearse } from "./rehearsal.ts";

const folder = useFolder();
const postgres = usePostgres();
/** The app bundles into its own checkout, where other tests would be reading. */
let clone: Project;
beforeAll(async () => {
  clone = await copyRepository(join(folder, "cairn"));
});

/** As `cdk synth` does, with `options` for its `-c`. */
async function synthesize(name: string, options: object): Promise<Assembly> {
  const context = JSON.stringify({ ...settings.context, ...options });
  await clone.run("env", `CDK_OUTDIR=${join(folder, name)}`, `CDK_CONTEXT_JSON=${context}`, "node", "cdk/app.ts");
  return readAssembly(join(folder, name));
}

async function expectAllToStart({ account }: Rehearsal): Promise<void> {
  expect(account.state.all(FUNCTION).map(({ properties }) => properties.Handler)).toContain("api/write.handler");
  expect(await account.lambda.failedStarts()).toEqual({});
}

test("each function of the production stack starts", () =>
  rehearse(async (rehearsal) => {
    await rehearsal.deploy(await synthesize("production", { sqs: "true" }));
    await expectAllToStart(rehearsal);
  }));

describe("the trial, in a new account", () => {
  let trial: Assembly;
  beforeAll(async () => {
    trial = await synthesize("trial", { trial: "demo" });
  });
  const inTrial = (work: (rehearsal: Rehearsal) => Promise<void>) =>
    rehearse((rehearsal) => rehearsal.deploy(trial).then(() => work(rehearsal)), { executions: 10, megabytes: 512 });

  test("each function starts, and cairn verify passes", () =>
    inTrial(async (rehearsal) => {
      await expectAllToStart(rehearsal);

      expect(await rehearsal.verify(ADMINISTRATOR)).toMatchObject([{ step: "sqs", result: "skipped" }]);
    }));

  test("its gateway offers HTTP/2, which Node's own fetch takes", () =>
    inTrial(async (rehearsal) => {
      const code = 'console.log((await fetch(process.env.CAIRN_URL + "/health")).status)';

      expect(await rehearsal.run(ADMINISTRATOR, ["--input-type=module", "--eval", code])).toMatchObject({
        out: "200\n",
      });
      expect(rehearsal.account.gateway.versions).toEqual(["2.0"]);
    }));

  test("a manager moves each line of a file once, through kills after its prepares and a silent connection", () =>
    inTrial(async (rehearsal) => {
      const text = readFileSync(join(repository, "examples/lines/declaration-of-independence.txt"), "utf8");
      const lines = text.split(/(?<=\n)/);
      // Nothing but the manager prevents a second copy: the messages have no ids, and the lines have no unique key.
      await postgres.pool.query("create table lines (id serial, body text)");
      await postgres.pool.query("create table decisions (xid text primary key, verb text)");
      for (const queue of ["unread", "read"]) await rehearsal.call(`PATCH /queues/${queue}`, { declare: true });
      await rehearsal.call("POST /queues/unread/messages", { messages: lines.map((body) => ({ body })) });
      const resumes = watchResumes(rehearsal);
      const manage = async (...death: readonly string[]) => {
        const args = [join(import.meta.dirname, "manager.ts"), isFull ? "1" : "10", ...death];
        const { ending, out, err } = await rehearsal.run(ADMINISTRATOR, args, {
          ...postgres.env,
          PGHOST: DATABASE_HOST,
        });
        expect(ending, err).toBe(death.length > 0 ? "SIGKILL" : 0);
        return out;
      };
      const dieAt = async (...death: readonly string[]) => /^dies in (.+)/m.exec(await manage(...death))?.[1];
      const verbOf = async (xid: string | undefined) =>
        (await postgres.pool.query("select verb from decisions where xid = $1", [xid])).rows[0]?.verb;

      const undecided = await dieAt("prepared", "3");
      expect(await verbOf(undecided)).toBeUndefined();
      const decided = await dieAt("decided", "5");
      expect([await verbOf(undecided), await verbOf(decided)]).toEqual(["rollback", "commit"]);
      // The service applies this prepare, but its answer never arrives.
      const silenced = rehearsal.account.gateway.silenceAt(/^POST \S+\/prepare$/);
      expect(await manage()).toContain(`repeats ${await silenced}\n`);

      expect(resumes).toEqual([[], [undecided], [decided]].map((xids) => ({ handler: "api/recovery.handler", xids })));
      const { rows } = await postgres.pool.query("select body from lines order by id");
      expect(rows.map(({ body }) => body)).toEqual(lines);
      expect(await drain(rehearsal, "read")).toEqual(lines);
      expect(await rehearsal.call("GET /queues/unread")).toMatchObject({
        stats: { available: "0", leased: "0", held: "0" },
      });
      expect(await rehearsal.call("GET /dtx?state=prepared")).toEqual({ branches: [] });
    }));
});

/** Notes which function has served each resume of a session, and which xids it has answered. */
function watchResumes({ account }: Rehearsal): readonly unknown[] {
  const resumes: unknown[] = [];
  account.lambda.observe = (handler, event, result) => {
    const { statusCode, body } = Object(result);
    if (Object(event).routeKey !== "PUT /sessions/{session}" || statusCode >= 300) return;
    resumes.push({ handler, xids: JSON.parse(body).recovery.inDoubt.map(({ xid }: { xid: string }) => xid) });
  };
  return resumes;
}

async function drain(rehearsal: Rehearsal, queue: string): Promise<readonly unknown[]> {
  const wanted = { maxMessages: 100, settle: "none" };
  const { deliveries } = await rehearsal.call<Deliveries>(`POST /queues/${queue}/deliveries`, wanted);
  return deliveries.length === 0 ? [] : [...deliveries.map(({ body }) => body), ...(await drain(rehearsal, queue))];
}
