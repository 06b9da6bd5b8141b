"""A handler that defers its batch."""

import asyncio
import math
import pickle
import threading

import httpx
import pytest

from gateway import Gateway
from streamkeeper.streams import RetryAfter, append, work
from streamkeeper.streams._worker.causes import pause_in
from work_kit import Jobs, results_in, work_as
from writer_kit import is_append, stored

both_forms = pytest.mark.parametrize("form", ["sync", "async"])


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


@both_forms
def test_a_deferred_batch_returns_without_a_failure_and_frees_its_slot(server, jobs, form):
    stop = threading.Event()
    calls = []
    events = []

    def handle(stream, batch):
        calls.append((stream, batch.messages, batch.attempt))
        if stream == jobs.names[0]:
            httpx.post(f"{jobs.base}/a", json=2, verify=False).raise_for_status()
            raise RetryAfter(86_400)
        if len(calls) < 4:
            raise RetryAfter(0 if len(calls) == 2 else 0.0101)
        stop.set()

    with Gateway(server.url) as gateway:
        url = jobs.url.replace(server.url, gateway.url)
        work_as(form, url, handle, single=True, stop=stop, grace=60, on_event=events.append)
    assert calls == [(jobs.names[0], [1], 1), *3 * [(jobs.names[1], [1], 1)]]
    assert {result.get("pause_ms") for result in results_in(gateway)} == {86_400_000, 0, 11, None}
    assert (events, jobs.pending()) == ([], jobs.names[:1])


@both_forms
@pytest.mark.parametrize("is_refused", [False, True])
def test_a_deferral_waits_for_the_output_and_fails_with_it(server, jobs, form, is_refused):
    stop = threading.Event()
    counts = []
    errors = []

    def end(count):
        counts.append(count)
        if len(counts) == 2:
            stop.set()
        raise RetryAfter(0)

    def handle(stream, batch):
        if stream == jobs.names[0]:
            output = batch.open_writer(f"{stream}.out")
            count = output.count
            for number in range(count, count + 100):
                output.append(number)
            end(count)

    async def handle_async(stream, batch):
        if stream == jobs.names[0]:
            async with asyncio.TaskGroup(), batch.open_writer(f"{stream}.out") as output:
                count = output.count
                for number in range(count, count + 100):
                    await output.append(number)
                end(count)

    def fault(request):
        if is_refused and is_append(request) and not request.path.endswith("/work"):
            return {"status": 403, "code": "forbidden"}

    options = {"single": True, "stop": stop, "grace": 60, "retry_pause": 0.01}
    options["on_event"] = lambda event: errors.append(event.error.code)
    with Gateway(server.url, fault) as gateway:
        url = jobs.url.replace(server.url, gateway.url)
        if form == "async":
            asyncio.run(work(url, handle_async, **options))
        else:
            work(url, handle, **options)
    assert (counts, errors) == (([0, 0], 2 * ["forbidden"]) if is_refused else ([0, 100], []))
    assert stored(f"{jobs.base}/a.out")[0] == ([] if is_refused else list(range(200)))


def test_a_group_defers_only_if_it_contains_no_failure():
    deferrals = ExceptionGroup("", [RetryAfter(1), ExceptionGroup("", [RetryAfter(2)])])
    assert pause_in(deferrals) == 2
    assert pause_in(ExceptionGroup("", [deferrals, OSError()])) is None


def test_a_deferral_can_come_from_another_process():
    assert pickle.loads(pickle.dumps(RetryAfter(seconds=5))).seconds == 5


@pytest.mark.parametrize("seconds", [-0.001, 86_400.001, math.nan, math.inf, "60", None, True])
def test_an_invalid_time_is_refused_at_once(seconds):
    with pytest.raises((TypeError, ValueError), match="`RetryAfter` takes"):
        RetryAfter(seconds)


@both_forms
def test_a_returned_deferral_is_no_acknowledgement(jobs, form):
    work_as(form, jobs.url, lambda *_: RetryAfter(600), until_idle=True)
    assert jobs.pending() == jobs.names


def test_a_batch_fails_unless_its_handler_has_awaited_each_append(jobs):
    forgotten = []

    async def handle(stream, batch):
        await append(f"{jobs.base}/output", stream)
        if stream == jobs.names[1]:
            forgotten.append(append(f"{jobs.base}/output", "lost"))

    with pytest.raises(RuntimeError, match="await it"):
        asyncio.run(work(jobs.url, handle, until_idle=True, on_event=bool))
    asyncio.run(forgotten.pop())
    assert jobs.pending() == jobs.names[1:]
