"""The time limit of a handler."""

import asyncio
import math
import threading
import traceback
from contextlib import suppress

import pytest

from gateway import Gateway
from streamkeeper.streams import work
from work_kit import Jobs, results_in

LIMIT = "TimeoutError: the handler has exceeded its `timeout` of 0.5 s"


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


@pytest.mark.parametrize("form", ["sync", "async", "async, and returns"])
def test_a_slow_handler_is_aborted_and_counts_as_a_failure(jobs, form):
    stop = threading.Event()
    failures = []

    def is_slow(stream, batch):
        if batch.attempt > 1:
            stop.set()
        return stream == jobs.names[0] and batch.attempt == 1

    def handle(stream, batch):
        if is_slow(stream, batch):
            batch.lost.wait(60)

    async def handle_async(stream, batch):
        if is_slow(stream, batch):
            with suppress(*([asyncio.CancelledError] if "returns" in form else [])):
                await asyncio.sleep(60)

    options = {"timeout": 0.5, "retry_pause": 0.01, "stop": stop, "grace": 60}
    if form == "sync":
        work(jobs.url, handle, on_event=failures.append, **options)
    else:
        asyncio.run(work(jobs.url, handle_async, on_event=failures.append, **options))
    [failure] = failures
    assert (failure.stream, failure.failures) == (jobs.names[0], 1)
    lines = traceback.format_exception(failure.error)
    assert lines[-1].strip() == LIMIT
    assert ("asyncio.sleep(60)" in "".join(lines)) == (form == "async")
    assert jobs.pending() == []


def test_a_handler_that_ignores_its_limit_keeps_its_hold_for_only_one_lease(server, jobs):
    stop = threading.Event()
    is_repeated = threading.Event()
    has_ended = threading.Event()
    seen = []

    def handle(stream, batch):
        if stream != jobs.names[0]:
            return
        if batch.attempt > 1:
            is_repeated.set()
            has_ended.wait(60)
            return stop.set()
        batch.lost.wait(60)
        seen.append(is_repeated.wait(0.3))
        seen.append(is_repeated.wait(60))

    with Gateway(server.url) as gateway:
        url = jobs.url.replace(server.url, gateway.url)
        options = {"concurrency": 2, "timeout": 0.5, "lease": 3, "retry_pause": 0.01, "grace": 60}
        work(url, handle, stop=stop, on_event=lambda _: has_ended.set(), **options)
    assert seen == [False, True]
    assert LIMIT in [result.get("error") for result in results_in(gateway)]


def test_a_worker_reports_the_limit_before_a_stuck_handler_ends_it(server, jobs):
    async def handle(stream, batch):
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(60)
        await asyncio.sleep(60)

    with Gateway(server.url) as gateway:
        url = jobs.url.replace(server.url, gateway.url)
        with pytest.raises(RuntimeError, match="cannot continue"):
            asyncio.run(work(url, handle, timeout=0.5, lease=2))
    assert LIMIT in [result.get("error") for result in results_in(gateway)]


@pytest.mark.parametrize("timeout", [0, -1, math.nan])
def test_an_invalid_limit_is_refused(timeout):
    with pytest.raises(ValueError, match="`timeout`"):
        work("http://127.0.0.1:1/__ds/subscriptions/a", print, timeout=timeout)
