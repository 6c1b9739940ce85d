// tags: slow needs-pythons
/** A program that was written against a release of the Python package must keep working. */
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { type PythonInterface, pythonBreaks } from "./python-breaks.ts";
import { pythonInterfaceOf } from "./python-interface.ts";
import { today, useRelease } from "./release-code.ts";
import { fixture, lastWithInterfaces, type Release } from "./releases.ts";

const pinned = (release: Release): PythonInterface => JSON.parse(String(fixture(release, "python.json")));

it.each([lastWithInterfaces])("the package has the names, signatures, options and flags of commit %s", (release) => {
  expect(pythonBreaks(pinned(release), pythonInterfaceOf(today))).toEqual([]);
});

describe("after edits of the package of 0.9.0", () => {
  type Edit = readonly [title: string, file: string, from: string, to: string];

  function breaksAfter(edits: readonly Edit[]): string[] {
    const folder = mkdtempSync(join(tmpdir(), "cairn-python-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    cpSync(join(useRelease("10fb16d4", "python"), "python"), join(folder, "python"), { recursive: true });
    for (const [, file, from, to] of edits) {
      const path = join(folder, "python/cairn", `${file}.py`);
      const text = readFileSync(path, "utf8");
      expect(text).toContain(from);
      writeFileSync(path, text.replaceAll(from, to));
    }
    return pythonBreaks(pinned("10fb16d4"), pythonInterfaceOf(folder));
  }

  /** Each title is a break that its edit causes. */
  const breaking: readonly Edit[] = [
    ["cairn.at_least_once is gone", "__init__", '"at_least_once",', ""],
    ["cairn.Job.is_last_attempt is gone", "_job", "self.is_last_attempt", "self.is_last"],
    ["cairn.Job.cancelled is a function", "_job", "@property", ""],
    ["cairn.Job.report_progress is async", "_job", "def report_progress", "async def report_progress"],
    ["cairn.Queue.cancel has lost or moved key", "_app", "cancel(self, key: Any", "cancel(self, *, key: Any"],
    ["cairn.Django() has lost or moved using", "_django", "(self, using:", "(self, alias: str = '', using:"],
    ["cairn.Queue.declare requires force", "_app", "declare(self)", "declare(self, force: bool)"],
    ["cairn.Queue.outcome requires wait_seconds", "_app", "wait_seconds: float = 20", "wait_seconds: float"],
    ["cairn.Queue.handler has the default 2 for concurrency", "_app", "concurrency: int = 1", "concurrency: int = 2"],
    ["cairn.RetryLater() takes no float as seconds", "_errors", "seconds: float", "seconds: int"],
    ["cairn.Queue.cancel may return 'later'", "_app", '"too-late", "none"]', '"too-late", "none", "later"]'],
    ["cairn.Outcome.state may be 'paused'", "_outcomes", 'Literal["done"', 'Literal["paused", "done"'],
    ["cairn.Queue.send has lost or moved ttl_seconds", "_outbox", "    ttl_seconds: Optional[float]\n", ""],
    ["cairn.App.queue takes no 'ring' as overflow", "_app", '"reject", "ring"', '"reject"'],
    ["cairn.Reject has lost its base class Exception", "_errors", "Reject(Exception)", "Reject(BaseException)"],
    ["NoAnswer has lost its base class ConnectionError", "_errors", "NoAnswer(ConnectionError)", "NoAnswer(OSError)"],
    ["the option lease_seconds of cairn.tasks.Backend is gone", "tasks", '"lease_seconds", ', ""],
    ["cairn.tasks.Backend.supports_defer has changed from True", "tasks", "defer = True", "defer = False"],
    ["cairn-worker --queues is gone", "_command", '"--queues"', '"--only"'],
    ["cairn-worker requires --drain-seconds", "_command", "type=float,", "type=float, required=True,"],
    ["manage.py cairn_worker requires apps", "management/commands/cairn_worker", '"*"', '"+"'],
  ];

  const compatible: readonly Edit[] = [
    ["a name", "__init__", "__all__ = [", 'VERSION = 1\n__all__ = ["VERSION",'],
    ["a method", "_job", "    @property", "    def wait(self) -> None: ...\n    @property"],
    ["an optional parameter", "_app", "wait_seconds: float = 20", "wait_seconds: float = 20, poll: int = 1"],
    ["an option before others", "_app", "concurrency: int = 1,", "retries: int = 0, concurrency: int = 1,"],
    ["a wider type", "_errors", "seconds: float", "seconds: float | str"],
    ["an option of a TypedDict", "_outbox", "    key: _Id", "    cohort: str\n    key: _Id"],
    ["a base class", "_errors", "Interrupted(Exception)", "Interrupted(RuntimeError)"],
    [
      "a flag",
      "_command",
      '    parser.add_argument("apps"',
      '    parser.add_argument("-x"); parser.add_argument("apps"',
    ],
  ];

  it("the comparison notices each that is a break", () => {
    expect(breaksAfter(breaking)).toEqual(expect.arrayContaining(breaking.map(([title]) => title)));
  });

  it("the comparison allows additions", () => {
    expect(breaksAfter(compatible)).toEqual([]);
  });
});
