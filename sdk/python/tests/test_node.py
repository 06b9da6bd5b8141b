"""Runs the tests in `node`: the Python package beside the npm package, and in Chromium."""

import os
import shutil
import subprocess
import sys

import pytest

import streamkeeper
from kit import HERE, ROOT, require_npm_package, until
from site_kit import events, silent_after


@pytest.mark.parametrize(
    ("file", "programs"),
    [
        ("both", ["node"]),
        *((file, ["node", "/usr/bin/chromium"]) for file in ("browser", "example")),
    ],
)
def test_with_node(file, programs):
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"there is no {program}")
    for folder in (
        "tests/integrations/browser",
        "tests/frameworks",
        "tests/frameworks/answers/apps",
    ):
        if not (ROOT / folder / "node_modules").exists():
            pytest.skip(f"run `npm ci` in {folder}")
    environment = {name: value for name, value in os.environ.items() if name != "MODEL"}
    environment.update(
        STREAMKEEPER_PYTHON=sys.executable, STREAMKEEPER_BIN=str(streamkeeper.binary_path())
    )
    flags = ["--test", "--test-reporter=spec", "--test-timeout=900000", "--test-force-exit"]
    subprocess.run(["node", *flags, HERE / f"node/{file}.test.mjs"], env=environment, check=True)


REPLACE = """
const answers = require("streamkeeper/answers").createAnswers({ url: process.argv[1] })
const start = (to) => to.enqueue(Buffer.from("data: node\\r\\n\\r\\n"))
const body = new ReadableStream({ start })
const model = async () => new Response(body, { headers: { "content-type": "text/event-stream" } })
const onEnd = (end) => end.save([end.reason])
answers.keep(process.argv[2], model, { key: "k", exact: true, onEnd })
  .then((it) => it.text())
"""


def test_hooks_keys_and_exact_answers_work_across_the_packages(site):
    require_npm_package()
    ends = []
    old = site.ask(
        events(silent_after("data: python\n\n")), on_end=lambda end: ends.append(end.reason)
    )
    with subprocess.Popen(
        ["node", "-e", REPLACE, site.stream_url, site.name], cwd=ROOT / "sdk/js"
    ) as node:
        try:
            assert (b"replaced" in old.end().raw, ends) == (True, ["replaced"])
            until(lambda: b"data: node" in site.stored, "answer")
            joined = site.ask(events([]), key="k")
            assert (site.stop(), site.answers.sync_load(site.name)) == (True, ["stopped"])
            assert joined.end().raw.startswith(b"data: node\r\n\r\nevent: abort\n")
        finally:
            node.kill()
