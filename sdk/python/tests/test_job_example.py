"""The workers of the examples and of the guide. tests/integrations/browser runs the pages."""

import os
import re
import subprocess
import sys
import time
from contextlib import contextmanager

import httpx

import streamkeeper
from kit import HERE, ROOT, until

EXAMPLE = ROOT / "examples/jobs"


@contextmanager
def running(server, folder, *words):
    environment = {**os.environ, "PYTHONPATH": str(HERE.parent), "STREAM_URL": server.url}
    command = [sys.executable, "-u", *words]
    with subprocess.Popen(
        command, env=environment, cwd=folder, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_for_subscription(server, id):
    while httpx.get(f"{server.url}/__ds/subscriptions/{id}").status_code != 200:
        time.sleep(0.05)


def stop(worker):
    worker.terminate()
    assert worker.wait() == 0


def test_each_message_counts_once_in_spite_of_crashes_and_repeats(tmp_path):
    job = [EXAMPLE / "job.py", "a/b", "150"]
    with (
        streamkeeper.TestServer() as server,
        running(server, tmp_path, EXAMPLE / "count.py") as worker,
    ):
        wait_for_subscription(server, "count")
        with running(server, tmp_path, *job):
            assert worker.stdout.readline().startswith("jobs/log/a/b: ")
        with running(server, tmp_path, *job) as second:
            worker.stdout.readline()
            server.kill()
            server.start()
            assert second.wait() == 0
        assert "jobs/log/a/b: 150 messages\n" in worker.stdout
        log = f"{server.url}/jobs/log/a/b"
        assert [message["n"] for message in httpx.get(log).json()] == list(range(1, 151))
        progress = httpx.get(f"{server.url}/jobs/progress/a/b").json()
        assert [message["done"] for message in progress] == list(range(10, 151, 10))

        # The same numbers at other offsets, as after a restore.
        httpx.delete(log).raise_for_status()
        httpx.put(log, json=[{"n": n} for n in range(1, 153)]).raise_for_status()
        changed = next(line for line in worker.stdout if "150" not in line)
        assert changed == "jobs/log/a/b: 152 messages\n"
        stop(worker)


def test_the_worker_of_the_guide_prints_new_messages(server, tmp_path):
    guide = (ROOT / "docs/guides/subscriptions.md").read_text()
    code = re.search(r"```python\n(.*?)```", guide, re.DOTALL)[1]
    code = code.replace("http://localhost:4437/v1/stream", server.url)
    with running(server, tmp_path, "-c", code) as worker:
        wait_for_subscription(server, "orders")
        httpx.put(f"{server.url}/subscriptions/orders/1", json=[7]).raise_for_status()
        assert worker.stdout.readline() == "subscriptions/orders/1 7\n"
        stop(worker)


FAILS_BEFORE_ITS_FIRST_ACKNOWLEDGEMENT = """
import model, streamkeeper.streams as streams

def work(url, handler, real=streams.work, **options):
    def handle(inbox, batch):
        handler(inbox, batch)
        if batch.attempt == 1:
            batch.open_writer(inbox.replace("inbox", "output")).flush()
            raise RuntimeError("no acknowledgement")
    real(url, handle, retry_pause=0.01, **options)

model.generate = list
streams.work = work
import worker
"""


def test_an_agent_starts_an_unacknowledged_answer_again_beside_its_inbox(server):
    questions = [{"id": 1, "text": "a"}, {"id": 2, "text": "b"}]
    httpx.put(f"{server.url}/agents/%2561%23/inbox", json=questions).raise_for_status()
    code = FAILS_BEFORE_ITS_FIRST_ACKNOWLEDGEMENT
    output = f"{server.url}/agents/%2561%23/output"
    with running(server, ROOT / "examples/agents", "-c", code) as worker:
        until(lambda: httpx.get(output).text.count('"end"') == 4, "answers")
        stop(worker)
    stored = [(message["question"], message["type"]) for message in httpx.get(output).json()]
    types = ["text", "end", "restart", "text", "end"]
    assert stored == [(id, type) for id in (1, 2) for type in types]
