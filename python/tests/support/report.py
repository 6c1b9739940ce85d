"""Writes the results as vitest's JSON report has them, so that the gate and the seeded bugs can read both alike."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any


class Report:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._files: dict[str, dict[str, Any]] = {}
        self._tests: dict[str, dict[str, Any]] = {}

    def pytest_collectreport(self, report: Any) -> None:
        if report.failed:
            self._file_of(report).update(status="failed", message=report.longreprtext[-500:])

    def pytest_runtest_logreport(self, report: Any) -> None:
        """A test has one report each for its setup, its call and its teardown."""
        if report.nodeid not in self._tests:
            name = report.nodeid.partition("::")[2]
            self._tests[report.nodeid] = {"fullName": name, "status": "passed", "duration": 0, "failureMessages": []}
            self._file_of(report)["assertionResults"].append(self._tests[report.nodeid])
        test = self._tests[report.nodeid]
        test["duration"] += 1000 * report.duration
        if report.failed:
            test["status"] = self._file_of(report)["status"] = "failed"
            test["failureMessages"].append(report.longreprtext[-500:])
        elif report.skipped:
            test["status"] = "skipped"

    def pytest_sessionfinish(self) -> None:
        statuses = [test["status"] for test in self._tests.values()]
        report = {
            "numPassedTests": statuses.count("passed"),
            "numFailedTests": statuses.count("failed"),
            "numPendingTests": statuses.count("skipped"),
            "numTodoTests": 0,
            "testResults": list(self._files.values()),
        }
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._path.write_text(json.dumps(report))

    def _file_of(self, report: Any) -> dict[str, Any]:
        name = f"python/{report.nodeid.partition('::')[0]}"
        return self._files.setdefault(name, {"name": name, "status": "passed", "message": "", "assertionResults": []})
