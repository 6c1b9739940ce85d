// tags: nightly needs-python not-on-postgres-store
/** Debian's AWS CLI, boto3 and Celery, unmodified. The programs of docs/guides/sqs.md run here. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { compileFunction } from "node:vm";
import { afterAll, expect, it, onTestFinished } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { withPostgres } from "../../../client/src/postgres.ts";
import { page } from "../../../scripts/docs/markdown.ts";
import { usePostgres } from "../../support/postgres.ts";
import { isFull } from "../../support/suite/size.ts";
import { script } from "../../system/cli/cairn.ts";
import { sqsQueue, useSqs } from "./support.ts";

const s = useSqs();
const postgres = usePostgres();

const cwd = mkdtempSync(join(tmpdir(), "cairn-python-"));
afterAll(() => rmSync(cwd, { recursive: true }));

/** Not the user's, whose profile or proxy could lead to AWS. */
const env = {
  HOME: cwd,
  PATH: "/usr/bin:/bin",
  LANG: "C.UTF-8",
  AWS_ACCESS_KEY_ID: "test",
  AWS_SECRET_ACCESS_KEY: "test",
  AWS_DEFAULT_REGION: "eu-west-1",
  AWS_EC2_METADATA_DISABLED: "true",
};

const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args, { cwd, env })).stdout;

/** Returns its output so far. */
function start(program: string, ...args: string[]): () => string {
  const child = spawn(program, args, { cwd, env });
  const ended = once(child, "close");
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk) => {
      output += chunk;
    });
  }
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
  });
  return () => output;
}

const example = (words: string): string =>
  [...page("docs/guides/sqs.md").matchAll(/^```\w+\n(.*?)^```/gms)].find(([block]) => block.includes(words))?.[1] ??
  expect.unreachable(words);

async function openDatabase() {
  const db = await withPostgres(new Cairn({ url: s.url }), postgres.pool);
  onTestFinished(() => db.stop());
  return db;
}

if (isFull)
  it("the AWS CLI needs only the endpoint", async () => {
    const aws = async (...args: string[]) =>
      JSON.parse((await run("aws", "--endpoint-url", s.url, "sqs", ...args)) || "{}");
    const queue = `--queue-url=${(await aws("create-queue", "--queue-name=cli")).QueueUrl}`;
    const Body = "<é> &amp;\r\n";
    await aws(
      "send-message",
      queue,
      `--message-body=${Body}`,
      "--message-attributes=n={DataType=Number,StringValue=7}",
    );
    const { Messages } = await aws("receive-message", queue, "--message-attribute-names=All");
    expect(Messages).toMatchObject([{ Body, MessageAttributes: { n: { DataType: "Number", StringValue: "7" } } }]);
    await aws("delete-message", queue, `--receipt-handle=${Messages[0].ReceiptHandle}`);
    await expect(aws("get-queue-url", "--queue-name=none")).rejects.toThrow("AWS.SimpleQueueService.NonExistentQueue");
  });

it("boto3 receives a message of db.transaction, and db.consume one of boto3", async () => {
  const [orders, receipts, db] = [await sqsQueue(s), await sqsQueue(s), await openDatabase()];
  await db.transaction((tx) => tx.send(orders.name, { order: 7 }));
  const program = `
import boto3, json, sys
sqs = boto3.resource("sqs", endpoint_url=sys.argv[1])
orders, receipts = (sqs.get_queue_by_name(QueueName=name) for name in sys.argv[2:])
[message] = orders.receive_messages(WaitTimeSeconds=20)
receipts.send_messages(Entries=[{"Id": "a", "MessageBody": json.dumps({"paid": json.loads(message.body)["order"]})}])
message.delete()
`;
  await run("python3", "-c", program, s.url, orders.name, receipts.name);
  await postgres.pool.query("create table paid (id int)");
  const consumer = db.consume<{ paid: number }>(receipts.name, async ({ body }, tx) => {
    await tx.query("insert into paid values ($1)", [body.paid]);
  });
  onTestFinished(() => consumer.stop());
  await expect.poll(async () => (await postgres.pool.query("select id from paid")).rows).toEqual([{ id: 7 }]);
  await expect.poll(receipts.counts).toEqual([0, 0, 0]);
  expect(await orders.counts()).toEqual([0, 0, 0]);
});

it("boto3 signs for the gateway, and keeps the path of its scope", async () => {
  const q = await sqsQueue(s);
  const program = `url = "${s.url}"\n${example("choose-signer")}
sqs.meta.events.register("before-send", lambda request, **_: print(request.url, request.headers["Authorization"]))
sqs.send_message(QueueUrl="${q.name}", MessageBody="a")`;
  expect(await run("python3", "-c", program)).toMatch(/\/sqs\/send .*\/eu-west-1\/execute-api\/aws4_request/);
  expect(await q.bodies()).toEqual(["a"]);
});

const ways = [...(isFull ? ["directly"] : []), "through cairn proxy"];

it.each(ways)("Celery runs its own task and one of db.transaction, %s", async (way) => {
  const patience = { timeout: 120_000 };
  let endpoint = s.url;
  let key = "local";
  if (way !== "directly") {
    const said = start(process.execPath, script, "proxy", "--port=0", `--url=${s.url}`);
    await expect.poll(said, patience).toMatch(/must be \S+\n/);
    key = /must be (\S+)/.exec(said())?.[1] ?? "";
    endpoint = /endpoint (\S+)/.exec(said())?.[1] ?? "";
  }
  const tasks = example("Celery(");
  expect(tasks).toContain("127.0.0.1:8080");
  // Python's cache would not notice a change of the port within a second.
  rmSync(join(cwd, "__pycache__"), { recursive: true, force: true });
  writeFileSync(
    join(cwd, "tasks.py"),
    tasks.replace("local:local@127.0.0.1:8080", `${key}:local@${new URL(endpoint).host}`),
  );
  await run("python3", "-c", "import tasks; tasks.add.delay(1, 2)");
  await compileFunction(`return (async () => { ${example('"tasks.add"')} })()`, ["db"])(await openDatabase());
  const output = start("python3", "-m", "celery", "--app=tasks", "worker", "--pool=solo", "--loglevel=info");
  await expect.poll(output, patience).toMatch(/succeeded in \S+ 3\n.*succeeded in \S+ 42\n/s);
  await expect
    .poll(
      async () => (await s.sqs.getQueueAttributes({ QueueUrl: "celery", AttributeNames: ["All"] })).Attributes,
      patience,
    )
    .toMatchObject({ ApproximateNumberOfMessages: "0", ApproximateNumberOfMessagesNotVisible: "0" });
});
