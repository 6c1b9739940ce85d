// tags: nightly
/** The options of a service in a process of its own. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { requireLoopback } from "../../../local/access/address.ts";
import { logLine, setLogFormat } from "../../../local/log-line.ts";
import { readSettings } from "../../../local/settings.ts";
import { type ServiceWanted, startService } from "../../support/servers/service.ts";
import { bearer, SECRET, tokenFileWith, tokenOf } from "../../support/token-file.ts";
import { runCairn } from "../cli/cairn.ts";

const time = expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/);

async function started(wanted: ServiceWanted) {
  const service = await startService(wanted);
  onTestFinished(async () => void (await service.stop()));
  return { ...service, lines: () => service.output().trim().split("\n") };
}

test("the command works with a token, and each line of a JSON log has a time and a level, and no token", async () => {
  const args = ["--token-file", tokenFileWith(`${tokenOf("ops")} name=ops`), "--log-format", "json"];
  const { baseUrl, lines, output } = await started({ args });
  const env = { CAIRN_URL: baseUrl, CAIRN_TOKEN: tokenOf("ops") };
  const refused = await runCairn(["queues"], { ...env, CAIRN_TOKEN: "" });
  expect([refused.code, refused.err]).toEqual([1, expect.stringContaining("this service needs a token")]);
  const verified = await runCairn(["verify"], env);
  expect(verified.code, verified.out + verified.err).toBe(0);

  await expect.poll(output).toContain('"operator"');
  const entries = lines()
    .filter((line) => line !== `Cairn listens on ${baseUrl}`)
    .map((line) => JSON.parse(line));
  expect(entries[0]).toEqual({ time, level: "info", message: `Its console is at ${baseUrl}/console` });
  for (const entry of entries.slice(1)) expect(entry).toMatchObject({ time, level: "info", operator: "ops" });
  expect(output() + verified.out).not.toContain(SECRET);

  // Behind a proxy, its callers are on other machines.
  const body = JSON.stringify({ push: { target: { sqs: `${baseUrl}/000000000000/other` } } });
  const headers = { ...bearer("ops"), "content-type": "application/json" };
  const response = await fetch(`${baseUrl}/queues/pushed`, { method: "PUT", headers, body });
  expect(await response.text()).toContain("--allow-target");
});

test("a text log has a time and a level too, and keeps the start lines and the JSON of audit lines", async () => {
  const { baseUrl, lines, output } = await started({
    args: ["--host", "127.0.0.2", `--token-file=${tokenFileWith(tokenOf("ops"))}`],
  });
  await fetch(`${baseUrl}/queues/none/purge`, { method: "POST", headers: bearer("ops") });
  await expect.poll(output).toContain('"operator"');
  const [warning = "", listens, itsConsole, audit = ""] = lines().sort();
  expect(warning.split(" ", 4)).toEqual([time, "warn", "cairn:", "warning:"]);
  expect([listens, itsConsole]).toEqual([`Cairn listens on ${baseUrl}`, `Its console is at ${baseUrl}/console`]);
  expect(JSON.parse(audit)).toMatchObject({ time, level: "info", queue: "none" });
});

test.each([
  [[], /^\d\d:\d\d:\d\d info POST \S+purge queue=none refusal=not-found detail="[^"]+"$/m],
  [["--log-format=text"], /^\{"time":.*"operator":"arn:/m],
])("in a terminal, the log has short lines unless a format is given: %j", async (args, line) => {
  const asInTerminal = `${process.env.NODE_OPTIONS ?? ""} --import=data:text/javascript,process.stderr.isTTY=true`;
  const { baseUrl, output } = await started({ args, env: { NODE_OPTIONS: asInTerminal } });
  await fetch(`${baseUrl}/queues/none/purge`, { method: "POST" });
  await expect.poll(output).toMatch(line);
});

test("a short line keeps an error's request and stack, names a token, and escapes control characters", () => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => {
    setLogFormat("text");
    write.mockRestore();
  });
  setLogFormat("short");
  logLine(JSON.stringify({ problem: "failed", route: "GET /", requestId: "r", error: "a\nb", stack: ["at f"] }));
  logLine(JSON.stringify({ route: "POST /recovery", operator: "ops", request: { "\x1b": 1 }, outcome: {} }), "info");

  expect(write.mock.calls.map(([text]) => text.slice(9))).toEqual([
    'error failed error="a\\nb" route="GET /" requestId=r\n    at f\n',
    "info POST /recovery \\u001b=1 operator=ops\n",
  ]);
});

test("only a loopback address without other names needs no token file", async () => {
  for (const host of ["127.0.0.1", "127.8.0.2", "localhost", "[::1]"]) requireLoopback(host, [host]);
  for (const host of ["0.0.0.0", "[::]", "10.0.0.1", "cairn", "127.0.0.1.example"]) {
    expect(() => requireLoopback(host, [])).toThrow(`--host (CAIRN_HOST) ${host} needs --token-file`);
    expect(() => requireLoopback("127.0.0.1", ["localhost", host])).toThrow(
      `--allow-host (CAIRN_ALLOW_HOST) ${host} needs --token-file`,
    );
  }
  // The data folder is a file, so that a service without this check would not listen either.
  const env = { CAIRN_HOST: "0.0.0.0", CAIRN_DATA: tokenFileWith() };
  await expect(started({ env })).rejects.toThrow("0.0.0.0 needs --token-file");
  await expect(started({ args: ["--allow-host", "cairn"] })).rejects.toThrow("cairn needs --token-file");
});

test("cairn start with an empty token file fails before it makes a data folder", async () => {
  const file = tokenFileWith();
  const data = join(dirname(file), "data");
  const { code, err } = await runCairn([
    "start",
    "--port=0",
    `--data=${data}`,
    `--token-file=${file}`,
    "--log-format=json",
  ]);
  expect(JSON.parse(err)).toEqual({ time, level: "error", message: expect.stringContaining("it has no token") });
  expect([code, existsSync(data)]).toEqual([1, false]);
});

test("an empty path does not start an open service", () => {
  expect(() => readSettings({ CAIRN_TOKEN_FILE: " " })).toThrow("(CAIRN_TOKEN_FILE) is empty");
  expect(() => readSettings({ CAIRN_TOKEN_FILE: "tokens" }, { tokenFile: "" })).toThrow("(CAIRN_TOKEN_FILE) is empty");
});
