"""A writer inside a program that logs, blocks, receives signals and limits its waits."""

import asyncio
import logging
import re
import sys
import threading
import time
from types import SimpleNamespace

import anyio
import httpx
import pytest

from gateway import Gateway
from kit import ROOT, until
from streamkeeper._client.loop import background, running_loop
from streamkeeper.streams import StreamError, open_writer
from writer_kit import code_of, is_append, run, stored


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


@pytest.fixture
def outage(server, name):
    """Appends to its `url` fail until the test sets `is_over`."""
    is_over = threading.Event()

    def fault(request):
        return 502 if is_append(request) and not is_over.is_set() else None

    with Gateway(server.url, fault) as gateway:
        yield SimpleNamespace(url=f"{gateway.url}/{name}", is_over=is_over)


@pytest.fixture
def small_queue(monkeypatch):
    """Returns a message that fills the queue."""
    monkeypatch.setattr("streamkeeper.streams._writer.sender._BUFFER_BYTES", 100)
    return "x" * 100


def test_a_time_limit_ends_the_wait_but_not_the_writer(outage, url, small_queue):
    writer = open_writer(outage.url)
    writer.append(small_queue, timeout=0)
    with pytest.raises(TimeoutError):
        writer.append("not queued", timeout=0.01)
    with pytest.raises(ValueError, match="timeout"):
        writer.flush(timeout=float("nan"))
    for call in (writer.flush, writer.close):
        with pytest.raises(TimeoutError):
            call(timeout=0)
    assert code_of(writer.append, 1, timeout=60) == "closed"
    outage.is_over.set()
    until(lambda: stored(url) == ([small_queue], True), "close")
    writer.close()
    assert writer.count == 1


def test_an_async_time_limit_ends_the_wait_but_not_the_writer(outage, url, small_queue):
    async def main():
        writer = await open_writer(outage.url)
        await writer.append(small_queue, timeout=0)
        for call in (lambda **limit: writer.append("not queued", **limit), writer.flush):
            with pytest.raises(TimeoutError):
                await call(timeout=0.01)
        outage.is_over.set()
        await asyncio.gather(*(writer.append(number, timeout=60) for number in range(100)))
        await writer.detach(timeout=60)

    asyncio.run(main())
    assert stored(url) == ([small_queue, *range(100)], False)


def test_outside_a_block_append_waits_for_storage_until_its_time_limit(outage, url):
    writer = open_writer(outage.url)
    writer.append(1, timeout=0.01)
    assert writer.count == 0
    outage.is_over.set()
    for count, limit in [(2, None), (3, 60)]:
        writer.append(count, timeout=limit)
        assert writer.count == count

    async def main():
        opened = await writer
        outage.is_over.clear()
        await opened.append(4, timeout=0.01)
        assert opened.count == 3
        outage.is_over.set()
        for count, limit in [(5, None), (6, 60)]:
            await opened.append(count, timeout=limit)
            assert opened.count == count

    asyncio.run(main())


def test_appends_that_wait_at_once_share_requests(server, name, url):
    async def main():
        writer = await open_writer(f"{gateway.url}/{name}")
        appends = asyncio.gather(*map(writer.append, range(300)))
        await asyncio.sleep(0)
        have_begun.set()
        await appends

    def fault(request):
        if is_append(request):
            have_begun.wait(60)

    have_begun = threading.Event()
    with Gateway(server.url, fault) as gateway:
        asyncio.run(main())
    assert stored(url) == (list(range(300)), False)
    assert len(list(filter(is_append, gateway.requests))) <= 2


def test_an_append_that_is_stored_succeeds_although_a_later_one_fails(server, name):
    def fault(request):
        if b"first" in request.body:
            writer.append("later", timeout=0)
        return {"status": 403, "code": "forbidden"} if b"later" in request.body else None

    with Gateway(server.url, fault) as gateway:
        writer = open_writer(f"{gateway.url}/{name}")
        writer.append("first")
        assert code_of(writer.flush) == "forbidden"


async def leave_block(url, way, before_end):
    async with open_writer(url, on_status=bool) as writer:
        await writer.append(1)
        before_end()
        if way == "time limit":
            await writer.flush(timeout=0)
        if way == "asyncio.timeout":
            async with asyncio.timeout(0):
                await writer.flush()
        if way == "task group":
            async with asyncio.TaskGroup() as group:
                group.create_task(writer.flush(timeout=0))
        asyncio.current_task().cancel()
        if way == "cancellation":
            await asyncio.Event().wait()


INTERRUPTIONS = {
    "time limit": TimeoutError,
    "asyncio.timeout": TimeoutError,
    "task group": ExceptionGroup,
    "cancellation": asyncio.CancelledError,
    "cancellation of the end": asyncio.CancelledError,
}


@pytest.mark.parametrize("way", INTERRUPTIONS)
def test_an_interrupted_block_waits_for_a_limited_time(outage, url, way, monkeypatch, caplog):
    error = INTERRUPTIONS[way]
    with monkeypatch.context() as patch, pytest.raises(error):
        patch.setattr("streamkeeper.streams._writer.block.EXIT_SECONDS", 0.01)
        asyncio.run(leave_block(f"{outage.url}lost", way, lambda: None))
    assert caplog.text.count("Messages that are not confirmed: 1") == 1
    with pytest.raises(error):
        asyncio.run(leave_block(outage.url, way, threading.Timer(0.1, outage.is_over.set).start))
    assert stored(url)[0] == [1]


def test_blocks_that_one_interruption_leaves_share_their_limit(outage, monkeypatch):
    limits = []

    def give_up_at_once(sender, seconds, reason):
        limits.append(seconds)
        clock.monotonic = lambda: 24.5
        background().call_soon_threadsafe(sender.give_up, reason)

    clock = SimpleNamespace(monotonic=lambda: 0)
    monkeypatch.setattr("streamkeeper.streams._writer.block.time", clock)
    monkeypatch.setattr("streamkeeper.streams._writer.sender.Sender.give_up_after", give_up_at_once)
    with (
        pytest.raises(KeyboardInterrupt),
        open_writer(outage.url, on_status=bool) as outer,
        open_writer(outage.url, on_status=bool) as inner,
    ):
        outer.append(1)
        inner.append(2)
        raise KeyboardInterrupt
    assert limits == [25, 1]


@pytest.mark.parametrize("patience", [0, 60])
def test_appends_that_never_wait_open_a_writer_of_an_event_loop(url, patience, monkeypatch):
    monkeypatch.setattr("streamkeeper.streams._writer.writer._OPENING_SECONDS", patience)
    refused = []

    def is_queued():
        try:
            writer.append(1, timeout=0)
        except TimeoutError as error:
            return refused.append(error)
        return True

    async def lifespan():
        return open_writer(url)

    writer = asyncio.run(lifespan())
    until(is_queued, "an open writer")
    writer.detach()
    assert (stored(url)[0], bool(refused)) == ([1], not patience)


def test_a_block_whose_every_wait_is_cancelled_still_stores_its_queue(outage, url):
    async def main():
        with anyio.CancelScope() as scope:
            async with open_writer(outage.url) as writer:
                await writer.append(1)
                scope.cancel()
                await asyncio.Event().wait()

    asyncio.run(main())
    outage.is_over.set()
    until(lambda: stored(url) == ([1], False), "message")


def test_abort_discards_the_queue_and_ends_all_calls(outage, url, caplog):
    async def main():
        async with open_writer(outage.url, on_status=bool) as writer:
            await writer.append(1)
            flush = asyncio.ensure_future(writer.flush())
            await asyncio.sleep(0)
            writer.abort()
            calls = [flush, writer.append(2), writer.close()]
            errors = await asyncio.gather(*calls, return_exceptions=True)
            assert [error.code for error in errors] == ["closed"] * 3
        unopened = open_writer(f"{url}/unopened")
        unopened.abort()
        with pytest.raises(StreamError, match="aborted"):
            await unopened

    asyncio.run(main())
    assert stored(url) == ([], False)
    assert "not confirmed" not in caplog.text


def test_a_reader_can_continue_at_the_offset_of_flush(url):
    writer = open_writer(url)
    offsets = [writer.flush()]
    # The first message travels in a shared request, the second alone.
    messages = [1, "x" * 100_000]
    for message in messages:
        writer.append(message)
        offsets.append(writer.flush())
    assert open_writer(url, name="job").flush() == offsets[-1]
    rests = [httpx.get(url, params={"offset": offset}).json() for offset in offsets]
    assert rests == [messages, messages[1:], []]


def test_a_block_can_detach_and_the_error_of_a_later_writer_says_how(url):
    with open_writer(url, close=False) as writer:
        writer.append(1)
    assert stored(url) == ([1], False)
    earlier = open_writer(url)
    with open_writer(url):
        pass
    for writer in (earlier, open_writer(url)):
        with pytest.raises(StreamError, match="close=False"):
            writer.append(2)
            writer.flush()


def nested(levels, value):
    for level in range(levels):
        value = [value] if level % 2 else {"]\\": value}
    return value


def test_a_message_that_is_too_deep_fails_only_its_own_call(url):
    fitting = [nested(126, '\\"[{'), [[1]] * 200, "[" * 300]
    with open_writer(url) as writer:
        for wrong in (nested(127, 1), nested(126, []), nested(10_000, 1), KeyError(), {1}):
            with pytest.raises(TypeError):
                writer.append(wrong)
        for message in fitting:
            writer.append(message)
    assert stored(url) == (fitting, True)


def test_an_emoji_that_two_appends_split_arrives_whole(url):
    data = "Hi 😀".encode()
    with open_writer(url, content_type="text/plain") as writer:
        for piece in (data[:5], data[5:]):
            writer.append(piece)
            writer.flush()
    assert httpx.get(url).content == data


def test_the_background_loop_calls_no_code_of_the_application(outage, caplog):
    loops = {}

    def note(kind):
        loops.setdefault(kind, set()).add(running_loop())
        return {}

    class Handler(logging.Handler):
        def emit(self, record):
            note(record.name)

    async def async_headers():
        return note("async headers")

    async def async_status(_):
        note("async status")

    caplog.set_level(logging.DEBUG)
    logging.getLogger().addHandler(handler := Handler())
    try:
        writers = [
            open_writer(outage.url, headers=async_headers),
            open_writer(outage.url, headers=lambda: note("headers"), on_status=async_status),
            open_writer(outage.url, on_status=lambda _: note("status")),
        ]
        for writer in writers:
            writer.append(1, timeout=0)
        kinds = {"streamkeeper", "headers", "async headers", "status", "async status"}
        until(lambda: kinds <= set(loops), "calls")
        outage.is_over.set()
        for writer in writers:
            writer.detach()
    finally:
        logging.getLogger().removeHandler(handler)
    assert [kind for kind, seen in loops.items() if background() in seen] == []


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_blocked_functions_delay_only_their_own_writers(url, kind):
    may_return = threading.Event()
    calls = []

    def headers():
        calls.append(None)
        may_return.wait()
        return {}

    async def async_headers():
        return headers()

    # More than a thread pool has threads. Async functions share one loop.
    count, function = (40, headers) if kind == "plain" else (1, async_headers)
    options = {"target": lambda: open_writer(url, headers=function)}
    threads = [threading.Thread(**options) for _ in range(count)]
    try:
        for thread in threads:
            thread.start()
        until(lambda: len(calls) == count, "calls")
        with open_writer(url, headers=dict) as writer:
            writer.append(1)
    finally:
        may_return.set()
        for thread in threads:
            thread.join()


@pytest.mark.parametrize("in_block", [False, True])
def test_an_exception_at_any_point_of_a_call_leaves_the_writer_exact(url, in_block):
    class Interrupt(Exception):
        pass

    def interrupt_at(step):
        def profile(*_):
            nonlocal step
            step -= 1
            if step < 0:
                raise Interrupt

        return profile

    writer = open_writer(url)
    if in_block:
        writer.__enter__()
    for step in range(200):
        # Signal handlers run where a function begins or returns.
        try:
            sys.setprofile(interrupt_at(step))
            writer.append(step)
            sys.setprofile(None)
        except Interrupt:
            pass
        writer.flush(timeout=60 if in_block else None)
    writer.close(timeout=60)
    messages, _ = stored(url)
    assert messages == sorted(set(messages))
    assert (writer.count, messages[-1]) == (len(messages), 199)
    assert threading.main_thread().is_alive()


def test_a_flush_that_is_given_up_leaves_nothing_behind(outage, url):
    async def main():
        writer = await open_writer(outage.url)
        await writer.append(1, timeout=0)
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(writer.flush(), 0.01)
        assert not writer._opened.flushes
        outage.is_over.set()
        await asyncio.gather(writer.flush(), writer.flush())

    asyncio.run(main())
    assert stored(url) == ([1], False)


def test_a_flush_does_not_wait_for_later_messages(server, name):
    has_flushed = threading.Event()

    def fault(request):
        if b"first" in request.body:
            until(lambda: writer._opened.flushes, "flush")
            writer.append("later")
        return 502 if b"later" in request.body and not has_flushed.is_set() else None

    with Gateway(server.url, fault) as gateway, open_writer(f"{gateway.url}/{name}") as writer:
        writer.append("first")
        writer.flush()
        assert writer.count == 1
        has_flushed.set()


def test_append_lets_a_busy_event_loop_run(url):
    async def main():
        async with open_writer(url) as writer:
            await writer.append(1)
            has_run = asyncio.Event()
            asyncio.get_running_loop().call_soon(has_run.set)
            time.sleep(0.03)  # noqa: ASYNC251
            await writer.append(2)
            assert has_run.is_set()

    asyncio.run(main())


def test_appends_that_run_at_once_share_their_waits(url, small_queue, monkeypatch):
    waits = []
    submit = background().call_soon_threadsafe

    def count_and_submit(*arguments, **options):
        waits.append(None)
        return submit(*arguments, **options)

    async def main():
        async with open_writer(url) as writer:
            monkeypatch.setattr(background(), "call_soon_threadsafe", count_and_submit)
            await asyncio.gather(*map(writer.append, range(5000)))

    asyncio.run(main())
    assert stored(url) == (list(range(5000)), True)
    assert len(waits) < 500


def test_under_eventlet_the_error_names_the_limit(url):
    code = """
import sys, types
from streamkeeper.streams import open_writer
sys.modules["eventlet.patcher"] = types.SimpleNamespace(is_monkey_patched=lambda _: True)
open_writer(sys.argv[1])
"""
    assert re.search("RuntimeError: .*eventlet", run(code, url).stderr)


def example_with(text, server):
    guide = (ROOT / "docs/guides/writing.md").read_text()
    code = next(it for it in re.findall(r"```python\n(.*?)```", guide, re.DOTALL) if text in it)
    return code.replace("http://localhost:4437/v1/stream", server.url)


def test_the_logging_handler_of_the_guide_stores_its_records(server):
    assert run(example_with("logging.Handler", server)).returncode == 0
    assert "the disk is almost full\n" in httpx.get(f"{server.url}/writing/app").text
