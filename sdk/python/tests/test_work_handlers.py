"""The obvious handler is right: its outputs, its other writers, and the ways in which it ends."""

import asyncio
import functools
import inspect
import signal
import sys
import threading
import time
from contextlib import suppress
from contextvars import Context

import httpx
import pytest

from gateway import Gateway
from streamkeeper.streams import StreamError, Subscription, open_writer, work
from streamkeeper.streams._worker.causes import is_from_signal, text_of
from streamkeeper.streams._worker.names import output_url
from work_kit import Jobs
from writer_kit import code_of, is_append, stored

both_forms = pytest.mark.parametrize("form", ["sync", "async"])


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


def run_once(form, url, handle, count=1, **options):
    """Runs an `async def` handler in either form, until it has been called so often. It must wait
    only through its third argument. Returns the errors of the failed batches.
    """
    stop = threading.Event()
    calls = []
    errors = []

    async def wait(result):
        return await result if form == "async" and inspect.isawaitable(result) else result

    async def handle_async(stream, batch):
        calls.append(stream)
        if len(calls) == count:
            stop.set()
        await handle(stream, batch, wait)

    def handle_plain(stream, batch):
        list(handle_async(stream, batch).__await__())

    options = {"single": True, "stop": stop, "grace": 60, "retry_pause": 600, **options}
    options["on_event"] = lambda event: errors.append(event.error)
    if form == "async":
        asyncio.run(work(url, handle_async, **options))
    else:
        work(url, handle_plain, **options)
    return errors


def test_an_output_with_any_name_is_beside_its_input(server, name):
    names = ["#general", "%61da", "corp\\bob", "a?b=c", "é ;", "a//b", "...", "http://host"]
    urls = [
        f"{server.url}/{name}/{''.join(f'%{byte:02X}' for byte in it.encode())}" for it in names
    ]
    with httpx.Client(verify=False) as http:
        for url, each in zip(urls, names):
            http.put(f"{url}/inbox", json=[each]).raise_for_status()

    async def handle(stream, batch, _):
        output = batch.open_writer(stream.removesuffix("inbox") + "output", replay=True)
        output.append(batch.messages[0])

    create = Subscription(streams=[f"{name}/{it}/inbox" for it in names], start="-1")
    subscription = f"{server.url}/__ds/subscriptions/{name}"
    assert run_once("sync", subscription, handle, len(names), create=create) == []
    assert [stored(f"{url}/output")[0] for url in urls] == [[each] for each in names]


def test_a_name_cannot_lead_to_another_stream_or_server():
    base = "http://localhost/v1/stream"
    for output in ["", "..", "a/../b", "./a", "__ds/batch", "http://localhost:1/output"]:
        with pytest.raises(ValueError):
            output_url(output, base, "in/http://localhost:1/inbox")
    assert output_url(httpx.URL(f"{base}/a"), base, "http://localhost:1/inbox") == f"{base}/a"
    assert output_url("//localhost:1/%2e%2e", base, "a") == f"{base}///localhost%3A1/%252e%252e"


@both_forms
@pytest.mark.parametrize("is_both", [False, True])
def test_an_output_needs_either_its_count_or_a_replay(jobs, form, is_both):
    async def handle(stream, batch, wait):
        output = await wait(batch.open_writer(f"{stream}.out", replay=is_both))
        if is_both:
            assert output.count == 0
        with pytest.raises(TypeError):
            await wait(output.append(1))

    with pytest.raises(TypeError, match=r"(?s)read `count`.*`replay=True`.*input was"):
        run_once(form, jobs.url, handle, count=3)
    assert stored(f"{jobs.base}/a.out")[0] == []

    # That counts no attempt, so a handler that gives up after some attempts loses nothing.
    attempts = []
    work(jobs.url, lambda _, batch: attempts.append(batch.attempt), until_idle=True)
    assert attempts == [1, 1]


def test_a_stopped_worker_logs_that_the_server_refuses_its_batches(server, jobs, caplog):
    stop = threading.Event()
    refusal = {"status": 400, "code": "invalid_request", "detail": 'there is no member "begun"'}
    with Gateway(server.url, lambda it: refusal if b"begun" in it.body else None) as gateway:
        work(jobs.url.replace(server.url, gateway.url), lambda *_: stop.set(), stop=stop)
    assert "end of its lease" in caplog.text and "too old for this worker" in caplog.text


def test_a_second_async_block_on_an_output_works(jobs):
    async def handle(stream, batch, _):
        for number in range(2):
            async with batch.open_writer(f"{stream}.out", replay=True) as output:
                await output.append(number)
            assert stored(f"{jobs.base}/a.out") == (list(range(number + 1)), False)

    assert run_once("async", jobs.url, handle) == []


@both_forms
@pytest.mark.parametrize("fate", ["stored", "refused", "refused before", "aborted step"])
def test_a_batch_waits_for_what_its_handler_has_appended(server, jobs, name, form, fate):
    has_returned = threading.Event()

    def fault(request):
        if not is_append(request):
            return None
        if fate == "aborted step" or b"other" in request.body:
            return 502
        if fate == "stored":
            has_returned.wait(60)
            return time.sleep(0.2)
        return {"status": 403, "code": "forbidden"}

    async def handle(stream, batch, _):
        other.append("other", timeout=0)
        thread = threading.Thread(target=Context().run, args=[other.append, "other"])
        thread.start()
        thread.join()
        with suppress(StreamError):
            own.append(1)
        has_returned.set()

    with (
        Gateway(server.url, fault) as gateway,
        open_writer(f"{gateway.url}/{name}/own", on_status=bool) as own,
        open_writer(
            f"{gateway.url}/{name}/other", headers={"x-user": "b"}, on_status=bool
        ) as other,
    ):
        try:
            if fate == "refused before":
                own.append(0)
                assert code_of(own.flush) == "forbidden"
            errors = run_once(form, jobs.url, handle, grace=0.3 if fate == "aborted step" else 60)
            count = own.count
        finally:
            own.abort()
            other.abort()
    assert [error.code for error in errors] == (["forbidden"] if "refused" in fate else [])
    assert (count, len(jobs.pending())) == ((1, 1) if fate == "stored" else (0, 2))


@both_forms
def test_an_exit_call_fails_only_its_stream(jobs, form):
    async def handle(stream, batch, _):
        if stream == jobs.names[0]:
            sys.exit(2)

    [error] = run_once(form, jobs.url, handle, count=2)
    assert text_of(error).endswith("tried to end the program; caused by SystemExit: 2")
    assert jobs.pending() == jobs.names[:1]


def test_a_cancellation_inside_a_plain_handler_fails_only_its_stream(jobs):
    async def handle(stream, batch, _):
        if stream == jobs.names[0]:
            raise asyncio.CancelledError

    [error] = run_once("sync", jobs.url, handle, count=2)
    assert "the handler was cancelled" in text_of(error)
    assert jobs.pending() == jobs.names[:1]


def ignores_its_arguments(number, frame):
    del number, frame
    sys.exit()


def removes_itself(number, frame):
    signal.signal(number, signal.SIG_DFL)
    sys.exit()


@pytest.mark.parametrize(
    "handler",
    [ignores_its_arguments, removes_itself, functools.partial(lambda code, *_: sys.exit(code), 1)],
)
def test_the_exit_of_any_signal_handler_is_recognized(handler):
    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        with pytest.raises(SystemExit) as raised:
            try:
                signal.raise_signal(signal.SIGUSR1)
            finally:
                sys.exit(1)
        assert is_from_signal(raised.value)
    finally:
        signal.signal(signal.SIGUSR1, previous)


def test_a_handler_that_outlives_the_loss_of_its_hold_fails_the_worker(server, jobs, caplog):
    is_cut = threading.Event()

    async def handle(stream, batch):
        is_cut.set()
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        is_cut.clear()
        await asyncio.Event().wait()

    with Gateway(server.url, lambda _: 502 if is_cut.is_set() else None) as gateway:
        url = jobs.url.replace(server.url, gateway.url)
        with pytest.raises(RuntimeError, match="cannot continue"):
            asyncio.run(work(url, handle, lease=1, on_status=bool))
    assert "still runs 1 s after its abort" in caplog.text
    assert "the worker cannot continue" in caplog.text


def test_a_lease_that_a_blocked_program_has_lost_is_reported_as_that(jobs):
    stop = threading.Event()
    errors = []

    async def handle(stream, batch):
        errors.clear()
        time.sleep(1.2)  # noqa: ASYNC251
        asyncio.get_running_loop().call_later(0.2, stop.set)

    asyncio.run(
        work(jobs.url, handle, lease=1, stop=stop, on_status=lambda it: errors.append(it.error))
    )
    first = str(next(filter(None, errors)))
    assert "this program was blocked" in first and "`lease`" in first


def test_the_text_of_an_error_includes_its_causes():
    cause = ExceptionGroup("tasks", [OSError("refused")])
    error = RuntimeError("no model")
    error.__cause__ = cause
    assert text_of(error).split("; caused by ") == [
        "RuntimeError: no model",
        "ExceptionGroup: tasks (1 sub-exception)",
        "OSError: refused",
    ]
    error.__cause__ = error
    assert text_of(error).startswith("RuntimeError: no model")
