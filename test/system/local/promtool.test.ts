// tags: slow needs-promtool
/** Holds `/metrics` and its page in the docs against Prometheus's own tool. */
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Cairn } from "../../../client/src/index.ts";
import { startCairn } from "../../../local/index.ts";
import { blocks, page, section } from "../../../scripts/docs/markdown.ts";
import { digestOf } from "../../../shared/telemetry/database-ids.ts";
import { client } from "../../support/http/client.ts";
import { neglect } from "../../support/steps/outboxes.ts";
import { bearer, tokenFileWith, tokenOf } from "../../support/token-file.ts";

const guide = page("docs/operations/monitoring.md");

function promtool(args: readonly string[], input = ""): string {
  const { status, stdout, stderr, error } = spawnSync("promtool", args, { input, encoding: "utf8" });
  expect(status, `${error ?? ""}${stdout}${stderr}`).toBe(0);
  return stdout + stderr;
}

const namesIn = (text: string): string[] => [...new Set(text.match(/\bcairn_\w+/g))].sort();

test("promtool accepts the metrics, and the docs list exactly these", async () => {
  const { url, stop, advanceTime } = await startCairn({ tokenFile: tokenFileWith(tokenOf("root")) });
  onTestFinished(stop);
  const scrape = async () => (await fetch(`${url}/metrics`, { headers: bearer("root") })).text();
  expect(promtool(["check", "metrics"], await scrape())).toBe("");
  const queue = new Cairn({ url, token: tokenOf("root") }).queue("Orders.eu-1_a");
  await queue.declare();
  await queue.send("tea");
  await advanceTime(60);
  const text = await scrape();
  expect(text).toContain('cairn_queue_depth{queue="Orders.eu-1_a"} 1\n');
  expect(promtool(["check", "metrics"], text)).toBe("");
  const served = namesIn(text.match(/^# TYPE .*/gm)?.join() ?? "");
  expect(namesIn(section(guide, "Prometheus metrics"))).toEqual(served);
  expect(served).toEqual(expect.arrayContaining(namesIn(section(guide, "Alerts"))));
});

test("promtool accepts the configuration and the alert rules of the docs", () => {
  const credentials = tokenFileWith(tokenOf("prometheus"));
  const [config = "", rules = ""] = blocks(section(guide, "Alerts")).map(({ lines }) => lines.join("\n"));
  const path = join(dirname(credentials), "prometheus.yml");
  writeFileSync(path, config.replace("/etc/prometheus/cairn-token", credentials));
  writeFileSync(join(dirname(path), "cairn-rules.yml"), rules);
  expect(promtool(["check", "config", path])).toContain(`SUCCESS: ${rules.match(/- alert:/g)?.length} rules found`);
});

test("two processes of one store raise one alert for its dead letters", () => {
  const folder = dirname(tokenFileWith());
  writeFileSync(join(folder, "rules.yml"), blocks(section(guide, "Alerts"))[1]?.lines.join("\n") ?? "");
  const input_series = ["a", "b"].map((one) => ({
    series: `cairn_dead_letters{job="cairn",instance="${one}"}`,
    values: "3 3",
  }));
  const alert = { eval_time: "1m", alertname: "CairnDeadLetters", exp_alerts: [{ exp_labels: { job: "cairn" } }] };
  const tests = [{ interval: "1m", input_series, alert_rule_test: [alert] }];
  writeFileSync(join(folder, "test.yml"), JSON.stringify({ rule_files: ["rules.yml"], tests }));
  expect(promtool(["test", "rules", join(folder, "test.yml")])).toContain("SUCCESS");
});

/** Whether these alerts fire at these times, if a scrape every 15 s finds these values. */
function testRules(series: Readonly<Record<string, string>>, alert_rule_test: readonly object[]): void {
  const folder = dirname(tokenFileWith());
  writeFileSync(join(folder, "rules.yml"), blocks(section(guide, "Alerts"))[1]?.lines.join("\n") ?? "");
  const input_series = Object.entries(series).map(([series, values]) => ({ series, values }));
  const tests = [{ interval: "15s", input_series, alert_rule_test }];
  writeFileSync(
    join(folder, "test.yml"),
    JSON.stringify({ rule_files: ["rules.yml"], evaluation_interval: "15s", tests }),
  );
  expect(promtool(["test", "rules", join(folder, "test.yml")])).toContain("SUCCESS");
}

test("the alerts name the database whose relay is silent, or whose rows are stuck or set aside", async () => {
  const { url, stop, advanceTime } = await startCairn();
  onTestFinished(stop);
  const database = 'sh"op\\ {{ 1 }} 倉';
  const id = digestOf(await neglect(client(url), advanceTime, database));
  const text = await (await fetch(`${url}/metrics`)).text();
  expect(promtool(["check", "metrics"], text)).toBe("");
  const series = [...text.matchAll(/^(cairn_(?:relay|outbox)_\w+\{.*)\} (\d+)$/gm)].flatMap(([, start, value]) =>
    ["a", "b"].map((server) => [`${start},instance="${server}"}`, `${value}x8`]),
  );
  const summaries = {
    CairnRelaySilent: `The relay of ${database} is silent. Start it, or run: cairn relay forget ${id}`,
    CairnOutboxStuck: `Rows are stuck in the outbox of ${database}. The log of its relay or application says why.`,
    CairnRowsSetAside: `Rows of the outbox of ${database} are set aside. Run: cairn relay status`,
  };
  testRules(
    Object.fromEntries(series),
    Object.entries(summaries).map(([alertname, summary]) => ({
      eval_time: "1m",
      alertname,
      exp_alerts: [{ exp_labels: { database, id }, exp_annotations: { summary } }],
    })),
  );
});

test("a relay's alert fires within two minutes, but not while it returns from an outage of Cairn", () => {
  const [config = "", rules = ""] = blocks(section(guide, "Alerts")).map(({ lines }) => lines.join("\n"));
  // A relay is silent after 90 s. The scrape and the evaluation each add one interval at most.
  expect([config, rules]).toEqual([
    expect.stringContaining("scrape_interval: 15s"),
    expect.stringContaining(" interval: 15s"),
  ]);
  const summary = "The relay of shop is silent. Start it, or run: cairn relay forget 1";
  const fired = [{ exp_labels: { database: "shop", id: "1" }, exp_annotations: { summary } }];
  const at = (seconds: number, exp_alerts: readonly object[]) => ({
    eval_time: `${seconds}s`,
    alertname: "CairnRelaySilent",
    exp_alerts,
  });
  const series = 'cairn_relay_silent{database="shop",id="1"}';
  testRules({ [series]: "0x6 1x4" }, [at(90, []), at(105, fired)]);
  testRules(
    { [series]: "0x3 stale _x4 1 1 1 0x4" },
    [135, 150, 165, 180].map((seconds) => at(seconds, [])),
  );
  testRules({ [series]: "0x3 stale _x4 1x8" }, [at(180, fired)]);
});

test("a decision that its manager has contradicted raises an alert, until the branch is forgotten", async () => {
  const { url, stop } = await startCairn();
  onTestFinished(stop);
  const [c, xid, values] = [client(url), "1.0a.", [] as unknown[]];
  await c.declare("bills");
  await c.prepare(xid, { enqueue: [{ queue: "bills", messages: [{ body: "a" }] }] });
  for (const step of [() => c.heuristic(xid, "commit"), () => c.rollback(xid), () => c.forget(xid)]) {
    await step();
    values.push(/^cairn_contradicted_branches (.*)/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1]);
  }
  testRules(
    { 'cairn_contradicted_branches{instance="a"}': values.join(" ") },
    [[], [{}], []].map((exp_alerts, i) => ({
      eval_time: `${15 * i}s`,
      alertname: "CairnDecisionContradicted",
      exp_alerts,
    })),
  );
});
