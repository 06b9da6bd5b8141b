"""`work`: the shared trials, and what only this package has."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress

import httpx
import pytest

import streamkeeper
from kit import HERE, ROOT, install
from streamkeeper.streams import Subscription, work


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    install(folder, HERE.parent)
    return folder


@pytest.mark.parametrize("form", ["sync", "async"])
def test_the_trials_pass_with_the_package_installed_outside_the_checkout(form, installed):
    if not shutil.which("node"):
        pytest.skip("there is no node")
    environment = {
        **os.environ,
        "PYTHONPATH": str(installed),
        "STREAMKEEPER_BIN": str(streamkeeper.binary_path()),
    }
    adapter = [sys.executable, "-W", "error", HERE / "worker_adapter.py", form]
    trials = ROOT / "sdk/js/test/worker/trials.mjs"
    subprocess.run(["node", trials, *adapter], env=environment, check=True)


class Jobs:
    """A subscription with pending work in two streams."""

    def __init__(self, server, name):
        self.url = f"{server.url}/__ds/subscriptions/{name}"
        self.names = [f"{name}/a", f"{name}/b"]
        wakes = f"{name}/wakes"
        body = {"type": "pull-wake", "streams": self.names, "wake_stream": wakes}
        httpx.put(f"{server.url}/{wakes}", json=[]).raise_for_status()
        httpx.put(self.url, json=body).raise_for_status()
        for stream in self.names:
            httpx.put(f"{server.url}/{stream}", json=[1]).raise_for_status()

    def pending(self):
        """Fails if a lease is still held."""
        claimed = httpx.post(f"{self.url}/claim", json={"worker": "test"}).json()
        if claimed.get("code") == "no_pending_work":
            return []
        return [stream["path"] for stream in claimed["streams"]]


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


def test_a_stop_waits_for_a_plain_handler_and_acknowledges_only_earlier_batches(jobs):
    stop = threading.Event()
    threads = []

    def handle(stream, batch):
        if stream == jobs.names[1]:
            stop.set()
            time.sleep(0.3)
        threads.append(threading.current_thread())

    work(jobs.url, handle, stop=stop)
    assert threads == 2 * [threading.current_thread()]
    assert jobs.pending() == jobs.names[1:]


@pytest.mark.parametrize(
    "number, ending", [(signal.SIGINT, KeyboardInterrupt), (signal.SIGTERM, SystemExit)]
)
def test_a_signal_ends_the_worker_although_the_handler_catches_it(jobs, number, ending, request):
    # A shell starts its background jobs with SIGINT ignored.
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, inherited))

    def handle(stream, batch):
        if stream == jobs.names[1]:
            with suppress(BaseException):
                signal.raise_signal(number)

    # Otherwise a worker that misses the signal would never return.
    stop = threading.Event()
    timer = threading.Timer(10, stop.set)
    timer.start()
    before = signal.getsignal(number)
    with pytest.raises(ending):
        work(jobs.url, handle, stop=stop)
    timer.cancel()
    assert jobs.pending() == jobs.names[1:]
    assert signal.getsignal(number) == before


@pytest.mark.parametrize("concurrency", [1, 2])
def test_an_interrupt_releases_the_work(jobs, concurrency):
    def handle(stream, batch):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        work(jobs.url, handle, concurrency=concurrency)
    assert jobs.pending() == jobs.names


@pytest.mark.parametrize("caught", [(), asyncio.CancelledError])
@pytest.mark.parametrize("way", ["cancel", "stop", "end of the loop"])
def test_a_cancelled_worker_releases_the_work(jobs, way, caught, caplog):
    async def main():
        is_stuck = asyncio.Event()
        stop = asyncio.Event()

        async def handle(stream, batch):
            if stream == jobs.names[1]:
                is_stuck.set()
                with suppress(caught):
                    await asyncio.Event().wait()

        task = asyncio.create_task(work(jobs.url, handle, stop=stop))
        await is_stuck.wait()
        if way == "cancel":
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled()
        elif way == "stop":
            stop.set()
            await task

    asyncio.run(main())
    assert jobs.pending() == jobs.names[1:]
    assert caplog.messages == []


def test_a_failure_is_logged_by_default_even_if_it_is_a_cancellation(jobs, caplog):
    async def main():
        stop = asyncio.Event()

        async def handle(stream, batch):
            if stream == jobs.names[0]:
                raise asyncio.CancelledError
            asyncio.get_running_loop().call_later(0.5, stop.set)

        await work(jobs.url, handle, stop=stop)

    asyncio.run(main())
    assert caplog.messages == [f"{jobs.names[0]} has failed. Trying again in 1 s."]
    assert jobs.pending() == jobs.names[:1]


def test_work_that_nobody_awaits_is_not_acknowledged(jobs):
    with pytest.raises(TypeError, match="async def"):
        work(jobs.url, lambda *_: asyncio.sleep(0))
    assert jobs.pending() == jobs.names


def test_invalid_arguments_fail_at_once(server):
    url = f"{server.url}/__ds/subscriptions/a"

    async def in_a_loop():
        work(url, print)

    for message, mistake in {
        "subscriptions/ID": lambda: work(f"{server.url}/a", print),
        "concurrency": lambda: work(url, print, concurrency=0),
        "`Subscription`": lambda: work(url, print, create={"pattern": "*"}),
        "`pattern` or `streams`": lambda: Subscription("wakes"),
        "slash": lambda: Subscription("/wakes", pattern="*"),
        "%23": lambda: work(f"{url}#1", print),
        "block the event loop": lambda: asyncio.run(in_a_loop()),
    }.items():
        with pytest.raises((TypeError, ValueError), match=message):
            mistake()
