"""Shared by the tests of `work`."""

import asyncio
import json
import os
import subprocess
import sys
import textwrap
from contextlib import contextmanager

import httpx

from kit import HERE
from streamkeeper.streams import work


class Jobs:
    """A subscription with pending work in two streams."""

    def __init__(self, server, name):
        self.base = f"{server.url}/{name}"
        self.url = f"{server.url}/__ds/subscriptions/{name}"
        self.names = [f"{name}/a", f"{name}/b"]
        wakes = f"{name}/wakes"
        body = {"type": "pull-wake", "streams": self.names, "wake_stream": wakes}
        with httpx.Client(verify=False) as http:
            http.put(f"{server.url}/{wakes}", json=[]).raise_for_status()
            http.put(self.url, json=body).raise_for_status()
            for stream in self.names:
                http.put(f"{server.url}/{stream}", json=[1]).raise_for_status()

    def pending(self):
        """Fails if a stream is still held."""
        claimed = httpx.post(f"{self.url}/claim", json={"worker": "test"}).json()
        assert claimed.get("code") in (None, "no_pending_work")
        # A claim omits the streams that pause after a failure.
        streams = httpx.get(self.url).json()["streams"]
        return [stream["path"] for stream in streams if int(stream["acked_offset"][-16:]) == 0]

    @contextmanager
    def program(self, code):
        """Runs a program in which `URL` is the subscription, and `A` and `B` are its streams."""
        head = f"URL = {self.url!r}\nA, B = {self.names!r}\n"
        with subprocess.Popen(
            [sys.executable, "-u", "-W", "error", "-c", head + textwrap.dedent(code)],
            env={**os.environ, "PYTHONPATH": str(HERE.parent)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()


def work_requests(gateway):
    return [json.loads(it.body) for it in gateway.requests if it.path.endswith("/work")]


def results_in(gateway):
    return [result for request in work_requests(gateway) for result in request["results"]]


def work_as(form, url, handler, **options):
    """Runs a worker whose plain handler does not wait, in one of the two forms."""

    async def handle(stream, batch):
        return handler(stream, batch)

    if form == "async":
        asyncio.run(work(url, handle, **options))
    else:
        work(url, handler, **options)
