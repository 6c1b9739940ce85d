"""Cairn's service and its command as bundles for Node, which `setup.py` puts into the folder `bundle`."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys

__version__ = "0.12.0"

_GET_NODE = (
    "install Node 26 from https://nodejs.org or with your package manager, and put it on the PATH, or name its program"
    " in CAIRN_NODE"
)


def main() -> None:
    """The command `cairn`."""
    try:
        command = [_node(), _script("cairn"), *sys.argv[1:]]
    except RuntimeError as error:
        sys.exit(f"cairn: {error}")
    # On Windows, `execv` would return to the shell at once.
    if os.name == "nt":
        sys.exit(subprocess.call(command))
    os.execv(command[0], command)


def worker_service() -> list[str]:
    """The command for the child of `cairn-worker --serve`. Raises RuntimeError if there is no suitable Node."""
    # By default, Node trades much memory for fewer collections of garbage.
    return [_node(), "--max-semi-space-size=4", _script("worker-service")]


def _script(name: str) -> str:
    return os.path.join(os.path.dirname(os.path.abspath(__file__)), "bundle", f"{name}.mjs")


def _node() -> str:
    """An old Node could not even read the bundle, so its version is checked here."""
    named = os.environ.get("CAIRN_NODE")
    node = shutil.which(named or "node")
    if node is None:
        problem = f"CAIRN_NODE is {named}, which is no program" if named else "there is no `node` on the PATH"
        raise RuntimeError(f"Cairn's service runs on Node, but {problem}: {_GET_NODE}")
    try:
        answer = subprocess.run([node, "--version"], stdin=subprocess.DEVNULL, capture_output=True)
    except OSError as error:
        raise RuntimeError(f"cannot run {node} ({error}): {_GET_NODE}") from error
    found = re.match(rb"v(\d+)\.(\d+)", answer.stdout)
    if found is None:
        said = (answer.stdout + answer.stderr).decode(errors="replace").strip()[:200]
        raise RuntimeError(f"`{node} --version` gives {said!r}, which is no version of Node: {_GET_NODE}")
    major, minor = map(int, found.groups())
    if major < 26:
        raise RuntimeError(f"Cairn's service needs Node 26 or later, but {node} is {major}.{minor}: {_GET_NODE}")
    return os.path.abspath(node)
