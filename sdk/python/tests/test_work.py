"""`work`: the shared trials, and what only this package has."""

import asyncio
import dataclasses
import os
import pickle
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
from gateway import Gateway
from kit import HERE, ROOT, install
from streamkeeper.streams import StreamError, Subscription, WorkBatch, work
from work_kit import Jobs, work_as


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    install(folder, HERE.parent)
    return folder


@pytest.mark.parametrize("form, share", [("sync", "1/2"), ("async", "2/2")])
def test_the_trials_pass_with_the_package_installed_outside_the_checkout(form, share, installed):
    if not shutil.which("node"):
        pytest.skip("there is no node")
    environment = {
        **os.environ,
        "PYTHONPATH": str(installed),
        "STREAMKEEPER_BIN": str(streamkeeper.binary_path()),
        "STREAMKEEPER_TRIALS_SHARE": share,
    }
    adapter = [sys.executable, "-W", "error", HERE / "worker_adapter.py", form]
    trials = ROOT / "sdk/js/test/worker/trials.mjs"
    subprocess.run(["node", trials, *adapter], env=environment, check=True)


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


def generator(*_):
    yield


async def async_generator(*_):
    yield


@pytest.mark.parametrize("form", ["sync", "async"])
@pytest.mark.parametrize("unstarted", [generator, async_generator, lambda: asyncio.sleep(0)])
def test_code_that_a_handler_only_returns_is_not_acknowledged(jobs, form, unstarted):
    with pytest.raises(TypeError, match="has returned"):
        work_as(form, jobs.url, lambda *_: unstarted())
    assert jobs.pending() == jobs.names


@pytest.mark.parametrize("form", ["sync", "async"])
def test_an_exception_that_is_false_or_has_no_text_is_a_failure(jobs, form):
    class Errors(Exception):
        def __len__(self):
            return 0

        def __str__(self):
            raise ValueError

    errors = dict(zip(jobs.names, [Errors(), OSError("\ud800" + 1000 * "€")]))
    stop = threading.Event()
    failed = {}

    def handle(stream, batch):
        raise errors[stream]

    def on_event(event):
        failed[event.stream] = event.error
        if len(failed) == 2:
            stop.set()

    work_as(form, jobs.url, handle, stop=stop, on_event=on_event, retry_pause=600)
    assert failed == errors
    assert jobs.pending() == jobs.names


def test_each_thread_learns_that_its_subscription_is_gone(jobs):
    all_running = threading.Barrier(2, action=lambda: httpx.delete(jobs.url))
    lost = []

    def handle(stream, batch):
        assert not batch.lost.is_set()
        all_running.wait(60)
        lost.append(batch.lost.wait(60))

    with pytest.raises(StreamError) as raised:
        work(jobs.url, handle, concurrency=2)
    assert (raised.value.code, lost) == ("not_found", [True, True])


def test_a_cancellation_does_not_wait_for_the_grace(jobs):
    async def main():
        is_stuck = asyncio.Event()

        async def handle(stream, batch):
            is_stuck.set()
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

        asyncio.create_task(work(jobs.url, handle, grace=600))  # noqa: RUF006
        await is_stuck.wait()

    asyncio.run(main())
    assert jobs.pending() == jobs.names


def test_the_background_loop_calls_no_function_of_the_application(jobs):
    stop = threading.Event()
    loops = {}

    def note(name):
        with suppress(RuntimeError):
            loops[name] = None
            loops[name] = asyncio.get_running_loop()
        if len(loops) == 3:
            stop.set()
        return {}

    work(
        jobs.url,
        lambda *_: 1 / 0,
        stop=stop,
        headers=lambda: note("headers"),
        on_event=lambda _: note("on_event"),
        on_status=lambda _: note("on_status"),
    )
    assert loops == {"headers": None, "on_event": None, "on_status": None}


def test_a_plain_worker_takes_async_callbacks(jobs):
    stop = threading.Event()

    async def headers():
        return {}

    async def on_event(_):
        await asyncio.sleep(0)
        stop.set()

    work(jobs.url, lambda *_: 1 / 0, stop=stop, headers=headers, on_event=on_event)


def test_a_batch_remains_a_value(jobs):
    stop = threading.Event()
    batches = []

    def handle(stream, batch):
        batches.append(batch)
        stop.set()

    work(jobs.url, handle, stop=stop)
    [batch] = batches
    copy = pickle.loads(pickle.dumps(batch))
    assert batch == copy == WorkBatch(**dataclasses.asdict(batch)) == WorkBatch(**vars(batch))
    assert not copy.lost.is_set()
    with pytest.raises(RuntimeError, match="not a copy"):
        copy.open_writer(f"{jobs.base}/out")
    with pytest.raises(TypeError, match="`single`"):
        batch.open_writer(f"{jobs.base}/out")


def test_an_output_is_one_writer_that_stays_open_and_ends_with_its_attempt(jobs):
    stop = threading.Event()
    attempts = []

    def handle(stream, batch):
        for spelling in ("out", "%6Fut"):
            with batch.open_writer(f"{jobs.base}/{spelling}") as output:
                count = output.count
                output.append(stream)
            assert output.count == count + 1
        attempts.append((batch, batch.open_writer(f"{jobs.base}/other")))
        if len(attempts) == 2:
            stop.set()

    work(jobs.url, handle, single=True, stop=stop, grace=60)
    assert jobs.pending() == []
    stored = httpx.get(f"{jobs.base}/out")
    assert (stored.json(), stored.headers.get("stream-closed")) == (sorted(2 * jobs.names), None)
    batch, output = attempts[0]
    for late in [lambda: output.append(1), lambda: batch.open_writer(f"{jobs.base}/late")]:
        with pytest.raises(StreamError, match="has ended"):
            late()


def test_the_worker_flushes_an_output_without_a_failure(server, jobs):
    stop = threading.Event()
    events = []

    def handle(stream, batch):
        batch.open_writer(jobs.base.replace(server.url, slow.url) + "/out", replay=True).append(
            stream
        )
        stop.set()

    with Gateway(server.url, lambda _: time.sleep(0.1)) as slow:
        work(jobs.url, handle, single=True, stop=stop, grace=60, on_event=events.append)
    assert (events, len(jobs.pending())) == ([], 1)
    assert len(httpx.get(f"{jobs.base}/out").json()) == 1


def test_an_async_handler_must_await_its_writer(jobs):
    stop = threading.Event()
    events = []

    async def handle(stream, batch):
        url = f"{jobs.base}/out"
        assert await batch.open_writer(url) is await batch.open_writer(url)
        batch.open_writer(f"{jobs.base}/other").append(1)

    def on_event(event):
        events.append(event)
        stop.set()

    asyncio.run(work(jobs.url, handle, single=True, stop=stop, on_event=on_event))
    assert "await the result of `open_writer`" in str(events[0].error)


def test_only_the_origin_of_the_subscription_receives_the_headers(server, jobs):
    stop = threading.Event()

    def handle(stream, batch):
        for gateway in (own, other):
            batch.open_writer(f"{gateway.url}/{stream}.{gateway.server_port}", replay=True).append(
                1
            )
        stop.set()

    with Gateway(server.url) as own, Gateway(server.url) as other:
        url = jobs.url.replace(server.url, own.url)
        work(url, handle, single=True, stop=stop, grace=60, headers={"x-secret": "1"})
    assert {request.headers["x-secret"] for request in own.requests} == {"1"}
    assert {request.headers["x-secret"] for request in other.requests} == {None}


def test_a_worker_backs_off_from_a_server_that_refuses_only_to_wait(server, name):
    stop = threading.Event()
    refused_at = []

    def drain(request):
        if b'"wait":true' not in request.body:
            return None
        refused_at.append(request.at)
        if len(refused_at) == 5:
            stop.set()
        return {"status": 503, "code": "shutting_down"}

    with Gateway(server.url, drain) as gateway:
        url = f"{gateway.url}/__ds/subscriptions/{name}"
        work(url, print, create=Subscription(pattern=f"{name}/*"), stop=stop, on_status=bool)
    assert refused_at[4] - refused_at[3] >= 0.4


def test_existing_data_needs_a_start(server, name):
    httpx.put(f"{server.url}/{name}/a", json=[1]).raise_for_status()
    url = f"{server.url}/__ds/subscriptions/{name}"
    with pytest.raises(StreamError, match=r'start="-1".*start="now"'):
        work(url, print, create=Subscription(pattern=f"{name}/*"))


def test_invalid_arguments_fail_at_once(server):
    url = f"{server.url}/__ds/subscriptions/a"

    async def in_a_loop():
        work(url, print)

    for message, mistake in {
        "subscriptions/ID": lambda: work(f"{server.url}/a", print),
        "concurrency": lambda: work(url, print, concurrency=0),
        "`Subscription`": lambda: work(url, print, create={"pattern": "*"}),
        "`pattern` or `streams`": lambda: Subscription(),
        "`wake_stream` is removed.*sub create": lambda: Subscription(wake_stream="w", pattern="*"),
        "only keyword arguments.*sub create": lambda: Subscription("wakes", streams=["a"]),
        "`start`": lambda: Subscription(pattern="*", start=-1),
        "not be a generator": lambda: work(url, generator),
        "would never run": lambda: work(url, async_generator),
        "`page_size` must": lambda: work(url, print, page_size=0),
        "exclude": lambda: work(url, print, single=True, page_size=10),
        "`single` must": lambda: work(url, print, single="line"),
        "not a URL": lambda: Subscription(pattern=f"{server.url}/*"),
        "`lease`": lambda: work(url, print, lease=30_000),
        "`grace`": lambda: work(url, print, grace=-1),
        "%23": lambda: work(f"{url}#1", print),
        "block the event loop": lambda: asyncio.run(in_a_loop()),
    }.items():
        with pytest.raises((TypeError, ValueError), match=message):
            mistake()
