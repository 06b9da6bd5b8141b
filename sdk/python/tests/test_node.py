"""Runs the tests in `node`: the Python package beside the npm package, and in Chromium."""

import os
import shutil
import subprocess
import sys

import pytest

import streamkeeper
from kit import HERE, ROOT


@pytest.mark.parametrize(("file", "programs"), [("both", ["node"]), ("browser", ["node", "/usr/bin/chromium"])])
def test_with_node(file, programs):
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"there is no {program}")
    for folder in ("tests/browser", "tests/frameworks", "tests/frameworks/answers/apps"):
        if not (ROOT / folder / "node_modules").exists():
            pytest.skip(f"run `npm ci` in {folder}")
    environment = {name: value for name, value in os.environ.items() if name != "MODEL"}
    environment.update(STREAMKEEPER_PYTHON=sys.executable, STREAMKEEPER_BIN=str(streamkeeper.binary_path()))
    flags = ["--test", "--test-reporter=spec", "--test-timeout=300000", "--test-force-exit"]
    subprocess.run(["node", *flags, HERE / f"node/{file}.test.mjs"], env=environment, check=True)
