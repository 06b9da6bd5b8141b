"""`streamkeeper.streams`: the shared trials, and what only this package has."""

import asyncio
import os
import pickle
import shutil
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager

import httpx
import pytest

import streamkeeper
from gateway import Gateway, forwarding
from kit import HERE, install
from streamkeeper.streams import StreamError, follow, follow_many

PAGE = (
    b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 0\r\n"
    b"stream-next-offset: 1\r\nstream-up-to-date: true\r\n\r\n"
)
EVENTS = (
    b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n"
    b'event: data\r\ndata: [1]\r\n\r\nevent: control\r\ndata: {"streamNextOffset":"2"}\r\n\r\n'
)


def send(method, url, content=None, type="application/json", **headers):
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    headers["content-type"] = type
    response = httpx.request(method, url, content=content, headers=headers)
    return response.raise_for_status().headers.get("stream-next-offset")


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


@contextmanager
def endless_stream():
    """Serves one reader a message. The event is set when the reader has closed its connection."""
    is_closed = threading.Event()

    def serve():
        with listener.accept()[0] as connection:
            for response in (PAGE, EVENTS):
                connection.recv(9999)
                connection.sendall(response)
            connection.recv(1)
        is_closed.set()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}/news", is_closed


@pytest.mark.parametrize("loop", ["sync", "async"])
def test_the_shared_trials_pass(loop):
    if not shutil.which("node"):
        pytest.skip("there is no node")
    environment = {
        **os.environ,
        "PYTHONPATH": str(HERE.parent),
        "STREAMKEEPER_BIN": str(streamkeeper.binary_path()),
    }
    subprocess.run([sys.executable, HERE / "streams_reader.py", loop], env=environment, check=True)


def test_leaving_the_loop_closes_the_connection():
    with endless_stream() as (url, is_closed):
        batches = follow(url)
        for batch in batches:
            if batch.messages:
                break
        assert is_closed.wait(30)


@pytest.mark.parametrize("way", ["break", "cancel"])
def test_leaving_the_async_loop_closes_the_connection(way):
    async def read(batches):
        async for batch in batches:
            if batch.messages and way == "break":
                break
            if batch.messages:
                asyncio.get_running_loop().call_later(0.05, asyncio.current_task().cancel)

    async def main():
        batches = follow(url)
        task = asyncio.ensure_future(read(batches))
        await asyncio.wait([task])
        assert task.cancelled() == (way == "cancel")
        assert await asyncio.get_running_loop().run_in_executor(None, is_closed.wait, 30)

    with endless_stream() as (url, is_closed):
        asyncio.run(main())


def test_an_installed_script_that_leaves_its_loop_exits_silently(tmp_path):
    install(tmp_path / "site", HERE.parent)
    assert (tmp_path / "site/streamkeeper/static/streams.js").exists()
    code = """
import asyncio, sys
from streamkeeper import streams
assert streams.__file__.startswith(sys.argv[2])
async def main():
    async for batch in streams.follow(sys.argv[1]):
        if batch.messages:
            return print(batch.messages)
asyncio.run(main())
"""
    with endless_stream() as (url, _):
        command = [sys.executable, "-c", code, url, tmp_path]
        result = subprocess.run(command, cwd=tmp_path / "site", capture_output=True, text=True)
    assert (result.stdout, result.stderr) == ("[1]\n", "")


def test_a_wrong_url_is_logged_without_its_query(server, url, caplog):
    send("PUT", url, "1", stream_closed="true")
    wrong = server.url.replace("/v1/stream", "/wrong/news")
    urls = iter([f"{wrong}?secret", f"{wrong}?secret", url])
    assert [batch.messages for batch in follow(lambda: next(urls))] == [[1]]
    [warning] = [record.getMessage() for record in caplog.records if record.name == "streamkeeper"]
    assert warning.startswith(f"Trying again. Cannot read {wrong}: 404 not_found")


def test_follow_many_reports_the_url_of_a_single_stream(server, url, name):
    send("PUT", url, "1", stream_closed="true")
    urls = iter([url])
    statuses = []
    options = {"streams": [name], "on_status": statuses.append}
    assert list(follow_many(lambda: next(urls, server.url), **options))
    assert any("not the base URL" in str(status.error) for status in statuses)


def test_an_async_function_that_hangs_is_called_again(url):
    send("PUT", url, "1", stream_closed="true")
    statuses = []

    async def headers():
        if not statuses:
            await asyncio.sleep(600)

    async def on_status(status):
        statuses.append(status)
        raise RuntimeError("a bug in the program")

    async def main():
        batches = follow(url, headers=headers, on_status=on_status, idle_timeout=1)
        return [batch.messages async for batch in batches]

    assert asyncio.run(main()) == [[1]]
    assert statuses[0].error.code == "unavailable"


def test_invalid_arguments_fail_at_once(url):
    async def function(*_):
        pass

    for wrong in ("news", "localhost:4437/news", "http://ada:secret@localhost/", "http://a:b/"):
        with pytest.raises(ValueError):
            follow(wrong)
    for options in ({"offset": -1}, {"idle_timeout": 0}, {"headers": {"key": "secret\n2"}}):
        with pytest.raises((TypeError, ValueError)) as caught:
            follow(url, **options)
        assert "secret" not in str(caught.value)
    for name in ("headers", "on_status"):
        with pytest.raises(TypeError, match="async for"):
            list(follow(url, **{name: function}))
    with pytest.raises(TypeError):
        follow_many(url, streams="news")


def test_a_trimmed_reader_can_continue_at_the_offset_of_the_error(url):
    offset = send("PUT", url, "1")
    send("PATCH", url, stream_earliest_offset=send("POST", url, "2"))
    send("POST", url, "3", stream_closed="true")
    with pytest.raises(StreamError) as caught:
        list(follow(f"{url}?offset={offset}"))
    error = pickle.loads(pickle.dumps(caught.value))
    [batch] = follow(url, offset=error.earliest_offset)
    assert (error.code, error.status) == ("trimmed", 410)
    assert (batch.messages, batch.up_to_date) == ([3], True)


@pytest.mark.parametrize(
    ("type", "data", "expected"),
    [
        ("text/plain; charset=ISO-8859-1", b"\x80\xe9", ("€é", b"")),
        ('text/plain; charset="utf-16le"', b"c\0\xe9\0", ("cé", b"")),
        ("text/plain", b"c\xc3", ("c\ufffd", b"")),
        ("text/plain; charset=zlib", b"c", ("", b"c")),
    ],
)
def test_text_has_its_charset(url, type, data, expected):
    send("PUT", url, data, type, stream_closed="true")
    assert [(batch.text, batch.bytes) for batch in follow(url)] == [expected]


def test_many_streams_report_a_deletion_between_two_loops(server, url, name):
    for last in ("gone", "kept"):
        send("PUT", f"{url}/{last}", "1")
    first = next(batch for batch in follow_many(server.url, prefix=name) if batch.up_to_date)
    send("DELETE", f"{url}/gone")
    second = next(iter(follow_many(server.url, prefix=name, offset=first.offset)))
    assert second.deleted_except == [f"{name}/kept"]
    assert list(follow_many(server.url, streams=[])) == []


def test_follow_many_refuses_the_other_streams_of_a_filtered_query(server, url, name):
    for last in ("wanted", "other"):
        send("PUT", f"{url}/{last}", "1")
    with Gateway(server.url, forwarding("offset", "live")) as gateway:
        for options in ({"prefix": f"{name}/w"}, {"streams": [f"{name}/wanted"]}):
            with pytest.raises(StreamError, match="forwards the query") as caught:
                next(iter(follow_many(gateway.url, **options)))
            assert caught.value.code == "refused"
