"""Adds the bundled service to the wheel. That needs the whole repository, with Node and npm."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

HERE = Path(__file__).resolve().parent


class BuildWithService(build_py):
    def run(self) -> None:
        super().run()
        node = os.environ.get("CAIRN_NODE") or "node"
        script = HERE.parent.parent / "scripts" / "setup.mjs"
        if not script.is_file():
            sys.exit("cairn-jobs-server can't be built from its folder alone: use a clone of Cairn, or its git URL")
        if shutil.which(node) is None:
            sys.exit("building cairn-jobs-server needs Node and npm: install Node 26 from https://nodejs.org")
        # An editable installation uses the package where it is.
        package = Path(HERE if getattr(self, "editable_mode", False) else self.build_lib, "cairn_jobs_server")
        # npm is beside its Node.
        path = os.pathsep.join(filter(None, [os.path.dirname(node), os.environ.get("PATH")]))
        command = [node, str(script), "scripts/build/python.ts", str(package.resolve() / "bundle")]
        if subprocess.call(command, env={**os.environ, "PATH": path}) != 0:
            sys.exit("Cairn's service could not be bundled: the lines above say why")


setup(license="Apache-2.0", cmdclass={"build_py": BuildWithService})
