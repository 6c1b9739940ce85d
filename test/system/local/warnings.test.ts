// tags: slow
import { expect, it, onTestFinished } from "vitest";
import { startService } from "../../support/servers/service.ts";

const WARNS = `process.on("SIGUSR2", () => {
  process.emitWarning("disabled", { type: "CairnWarning", code: "CAIRN_DISABLED" });
  process.emitWarning("two\\nlines", { type: "CairnWarning", code: "CAIRN_SHOWN" });
});`;

it("a JSON log has the warnings of its process as objects, except for those that are disabled", async () => {
  const NODE_OPTIONS = `--disable-warning=CAIRN_DISABLED --import=data:text/javascript,${encodeURIComponent(WARNS)}`;
  const service = await startService({ args: ["--log-format", "json"], env: { NODE_OPTIONS } });
  onTestFinished(async () => void (await service.stop()));

  process.kill(Number(service.pids()[0]), "SIGUSR2");

  await expect.poll(service.output).toContain("CAIRN_SHOWN");
  const lines = service.output().trim().split("\n");
  const entries = lines.filter((line) => !line.startsWith("Cairn listens on")).map((line) => JSON.parse(line));
  expect(entries.filter(({ level }) => level === "warn")).toEqual([
    { time: expect.any(String), level: "warn", message: "[CAIRN_SHOWN] CairnWarning: two\nlines" },
  ]);
});
