"""`open_writer`: the shared trials, and what they cannot show."""

import asyncio
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

import streamkeeper
from gateway import Gateway
from kit import HERE, ROOT, install, until
from streamkeeper.streams import open_writer
from writer_kit import ENVIRONMENT, code_of, is_append, run, stored


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


# Both kinds of writer have one sender, so they share the trials.
@pytest.mark.parametrize(
    "kind, is_live, share",
    [
        ("sync", False, "1/4"),
        ("async", False, "2/4"),
        ("sync", True, "3/4"),
        ("async", True, "4/4"),
    ],
)
def test_the_shared_trials_pass(kind, is_live, share):
    if not shutil.which("node"):
        pytest.skip("there is no node")
    environment = {
        "STREAMKEEPER_TRIALS_SHARE": share,
        "STREAMKEEPER_TRIALS_LIVE": str(int(is_live)),
        **ENVIRONMENT,
        "STREAMKEEPER_BIN": str(streamkeeper.binary_path()),
    }
    runner = ["node", ROOT / "sdk/js/test/writers/trials.mjs", "package"]
    adapter = [sys.executable, HERE / "streams_writer.py", kind]
    subprocess.run([*runner, *adapter], env=environment, check=True)


def test_the_guide_works_with_the_installed_package(server, tmp_path):
    install(tmp_path, HERE.parent)
    assert (tmp_path / "streamkeeper/static/writer.js").exists()
    guide = (ROOT / "docs/guides/writing.md").read_text()
    code = re.search(r"```python\n(.*?)```", guide, re.DOTALL)[1]
    code = code.replace("http://localhost:4437/v1/stream", server.url)
    result = run(code, cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(tmp_path)})
    assert (result.stdout, result.stderr) == ("3\n", "")
    assert httpx.get(f"{server.url}/writing/log").text == "build\ntest\ndeploy\n"


def test_a_list_is_one_message_and_one_that_is_not_json_does_not_count(url):
    messages = [[1, 2], [], None, "é", {"a": []}]
    with open_writer(url, ttl=600) as writer:
        for wrong in (b"", {1}, float("nan")):
            with pytest.raises((TypeError, ValueError)):
                writer.append(wrong)
        for message in messages:
            writer.append(message)
    assert (writer.count, stored(url)) == (5, (messages, True))
    assert httpx.head(url).headers["stream-ttl"] == "600"
    assert code_of(writer.append, 1) == "closed"


@pytest.mark.parametrize("job", ["job", None])
def test_bytes_are_copied_and_empty_messages_count(url, job):
    options = {"name": job, "content_type": "application/octet-stream"}
    with open_writer(url, **options) as writer:
        buffer = bytearray(b"\xff\x00")
        for message in (b"", buffer, "é", b"\xfe" * 600_000, ""):
            writer.append(message)
            buffer[1] += message is buffer
            writer.flush()
        with pytest.raises(TypeError):
            writer.append(1)
    assert httpx.get(url).content == b"\xff\x00\xc3\xa9" + b"\xfe" * 600_000
    assert (writer.count, open_writer(url, **options).count) == (5, 5 if job else 0)


def test_an_exception_and_detach_leave_the_stream_open(url):
    async def fail():
        async with open_writer(url) as writer:
            await writer.append(2)
            raise KeyError

    with pytest.raises(KeyError), open_writer(url) as writer:
        writer.append(1)
        raise KeyError
    with pytest.raises(KeyError):
        asyncio.run(fail())
    with open_writer(url) as writer:
        writer.append(3)
        writer.detach()
    assert code_of(writer.close) == "closed"
    assert stored(url) == ([1, 2, 3], False)


def test_the_newer_writer_of_a_name_wins(url):
    old = open_writer(url, name="job")
    old.append(1)
    new = open_writer(url, name="job")
    assert new.count == 1
    assert code_of(old.append, 2) == "superseded"
    assert {code_of(call) for call in (old.flush, old.close, old.detach)} == {"superseded"}
    assert code_of(old.append, 3) == "superseded"
    new.close()
    assert code_of(open_writer(url, name="job").append, 4) == "closed"
    assert stored(url) == ([1], True)


def test_threads_share_a_writer_and_writers_share_a_stream(url):
    def write(id, writer):
        for number in range(2000):
            writer.append([id, number], timeout=0 if number % 100 else None)

    writers = [open_writer(url), open_writer(url)]
    threads = [threading.Thread(target=write, args=(id, writers[id % 2])) for id in range(4)]
    for step in (threading.Thread.start, threading.Thread.join):
        for thread in threads:
            step(thread)
    for step in ("flush", "close"):
        for writer in writers:
            getattr(writer, step)()
    messages, _ = stored(url)
    for id in range(4):
        assert [number for each, number in messages if each == id] == list(range(2000))


def test_messages_travel_while_the_event_loop_is_blocked(url):
    async def main():
        async with open_writer(url, headers=dict) as writer:
            await writer.append(1)
            until(lambda: stored(url) == ([1], False), "message")

    asyncio.run(main())


def test_async_functions_run_in_the_loop_of_the_caller(url):
    loops = set()

    async def note_loop(_=None):
        loops.add(asyncio.get_running_loop())
        return {}

    async def main():
        async with open_writer(url, headers=note_loop, on_status=note_loop) as writer:
            await writer.append(1)
        assert loops == {asyncio.get_running_loop()}

    asyncio.run(main())


def test_writers_with_equal_headers_share_requests(server, name):
    with Gateway(server.url) as gateway:
        urls = [f"{gateway.url}/{name}{number}" for number in range(20)]
        for url in urls[10:]:
            open_writer(url).detach()
        tokens = "ab" * 10
        writers = [
            open_writer(url, headers={"authorization": token})
            for url, token in zip(urls, tokens, strict=True)
        ]
        for writer, token in zip(writers, tokens, strict=True):
            writer.append(token, timeout=0)
        for writer in writers:
            writer.detach()
    appends = list(filter(is_append, gateway.requests))
    assert len(appends) < 10
    for request in appends:
        texts = {entry["text"] for entry in json.loads(request.body)["entries"]}
        assert texts == {f'["{request.headers["authorization"]}"]'}


def test_without_claims_each_run_of_a_name_is_stored_but_replay_is_refused(server, name, url):
    def refuse_claims(request):
        return {"status": 400, "code": "empty_body"} if request.headers["producer-claim"] else None

    with Gateway(server.url, refuse_claims) as gateway:
        for number, job in enumerate(["job", "job", "job", None]):
            writer = open_writer(f"{gateway.url}/{name}", name=job)
            writer.append(number)
            writer.detach()
            assert writer.count == (None if job else 1)
        assert code_of(open_writer, f"{gateway.url}/{name}", name="job", replay=True) == "refused"
    assert stored(url) == ([0, 1, 2, 3], False)
    writer = open_writer(url, name="job")
    assert writer.count is None
    assert code_of(open_writer, url, name="job", replay=True) == "refused"
    writer.close()


@pytest.mark.parametrize("job", [None, "job"])
@pytest.mark.parametrize("doubts", [["lost", 413], ["reset", 413, "lost"], ["reset", 413]])
def test_a_413_after_an_attempt_in_doubt_stores_each_message_once(server, name, url, job, doubts):
    faults = ["late", *doubts]
    is_queued = threading.Event()

    def fault(request):
        if not (faults and is_append(request)):
            return None
        if (result := faults.pop(0)) == "late":
            is_queued.wait()
        return result

    options = {"name": job, "replay": bool(job)}
    with (
        Gateway(server.url, fault) as gateway,
        open_writer(f"{gateway.url}/{name}", **options) as writer,
    ):
        writer.append(0)
        until(lambda: faults == doubts, "append")
        for number in range(1, 5):
            writer.append(number)
        is_queued.set()
    assert (writer.count, stored(url)) == (5, ([0, 1, 2, 3, 4], True))
    if job:
        with open_writer(url, **options) as again:
            for number in range(5):
                again.append(number)


def test_after_a_long_pause_a_writer_checks_its_epoch_before_it_appends(
    server, name, url, monkeypatch
):
    with Gateway(server.url) as gateway:
        writer = open_writer(f"{gateway.url}/{name}")
        writer.append(1)
        writer.flush()
        gateway.requests.clear()
        now = time.time
        monkeypatch.setattr(time, "time", lambda: now() + 3600)
        for number in (2, 3):
            writer.append(number)
            writer.flush()
    assert [is_append(request) for request in gateway.requests] == [False, True, True]
    assert stored(url) == ([1, 2, 3], False)


def test_an_error_that_no_call_receives_is_logged(url, caplog):
    writer = open_writer(url)
    httpx.delete(url)
    writer.append(1, timeout=0)
    del writer
    until(lambda: re.search(f"{url}: .* Messages that are not confirmed: 1", caplog.text), "log")


@pytest.mark.parametrize(
    "options",
    [
        {"replay": True},
        {"replay": "yes", "name": "a"},
        {"name": "a\n"},
        {"ttl": 0.5},
        {"content_type": ""},
        {"request_timeout": 0},
    ],
)
def test_options_that_no_retry_can_correct_are_refused(url, options):
    with pytest.raises(ValueError, match=next(iter(options))):
        open_writer(url, **options)


PROGRAM = """
import asyncio, os, sys, threading
from streamkeeper.streams import StreamError, open_writer
url = sys.argv[1].replace("127.0.0.1", "localhost")
first = open_writer(url)
"""


def test_under_gevent_a_program_stays_until_its_queue_is_stored(server, name, url):
    def delay(request):
        time.sleep(0.5 if is_append(request) else 0)

    patch = "import gevent.monkey; gevent.monkey.patch_all()"
    ending = "open_writer(url, headers=dict).append(1, timeout=0)"
    with Gateway(server.url, delay) as gateway:
        result = run(patch + PROGRAM + ending, f"{gateway.url}/{name}")
        assert (result.returncode, result.stderr, stored(url)) == (0, "", ([1], False))


RENEWAL = """
calls = []
async def headers():
    calls.append(asyncio.get_running_loop())
    # After the opening, a call in the program's loop outlasts that loop.
    return await asyncio.sleep(100 if calls[-1] is calls[0] and is_open.is_set() else 0, {})
async def until_calls(count):
    while len(calls) < count:
        await asyncio.sleep(0.01)
async def lingering(count):
    try:
        yield
    finally:
        await until_calls(count)
async def main(calls_before_end, calls_at_end):
    global generator
    writer = await open_writer(url, headers=headers)
    is_open.set()
    await asyncio.sleep(1.1)
    count = len(calls) + calls_before_end
    await writer.append(1, timeout=0)
    await until_calls(count)
    generator = lingering(count + calls_at_end)
    await generator.asend(None)
is_open = threading.Event()
"""
LOOP_ENDINGS = {
    "cancels": "asyncio.run(main(1, 0))",
    # The writer repeats the cancelled call while the loop closes its generators.
    "lingers": "asyncio.run(main(1, 1))",
    # The first call has timed out, and the loop stops during the second one.
    "stops": "asyncio.new_event_loop().run_until_complete(main(2, 0))",
}


@pytest.mark.parametrize("ending", LOOP_ENDINGS)
def test_messages_are_stored_if_the_event_loop_ends_during_a_renewal(url, ending):
    result = run(PROGRAM + RENEWAL + LOOP_ENDINGS[ending], url)
    assert (result.returncode, stored(url)) == (0, ([1], False)), result.stderr
    assert "not confirmed" not in result.stderr


def test_a_program_that_ends_reports_what_is_not_stored(url):
    result = run(PROGRAM + "import httpx; httpx.delete(url); first.append(1, timeout=0)", url)
    assert re.fullmatch(r"Cannot write .* Messages that are not confirmed: 1\n", result.stderr)


def test_the_child_of_a_fork_cannot_use_a_named_writer_of_its_parent(url):
    code = """
first = open_writer(url, name="job")
first.append(1)
if not os.fork():
    try:
        first.append(2)
    except StreamError as error:
        sys.exit(print(error.code, "`name`" in str(error)))
os.wait()
first.close()
"""
    result = run(PROGRAM + code, url)
    assert (result.stdout, stored(url)) == ("refused True\n", ([1], True))
    assert "not confirmed" not in result.stderr


@pytest.mark.parametrize("job", [None, "job"])
def test_threads_and_tasks_that_use_a_new_writer_at_once_open_it_once(url, job):
    together = threading.Barrier(8)

    async def main():
        writer = open_writer(url, name=job)

        def in_thread(number):
            together.wait()
            writer.append(number)

        async def in_task(number):
            await (await writer).append(number)

        with ThreadPoolExecutor(8) as pool:
            threads = [asyncio.wrap_future(pool.submit(in_thread, n)) for n in range(8)]
            await asyncio.gather(*threads, in_task(8), in_task(9))
        await (await writer).close()
        return writer.count

    assert asyncio.run(main()) == 10
    assert sorted(stored(url)[0]) == list(range(10))


def test_a_cancelled_call_does_not_keep_another_from_opening_the_writer(url):
    async def main():
        is_opening = asyncio.Event()
        may_open = asyncio.Event()

        async def headers():
            is_opening.set()
            await may_open.wait()
            return {}

        writer = open_writer(url, headers=headers)
        first = asyncio.ensure_future(writer)
        await is_opening.wait()
        second = asyncio.ensure_future(writer)
        await asyncio.sleep(0)
        first.cancel()
        may_open.set()
        async with await second as opened:
            await opened.append(1)

    asyncio.run(main())
    assert stored(url) == ([1], True)
