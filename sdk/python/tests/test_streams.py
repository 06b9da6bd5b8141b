"""`streamkeeper.streams`: the shared trials, and what only this package has."""

import asyncio
import copy
import dataclasses
import inspect
import os
import pickle
import pprint
import re
import shutil
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from decimal import Decimal

import httpx
import pytest

import streamkeeper
from gateway import Gateway, forwarding
from kit import HERE, install
from streamkeeper.streams import StreamError, Subscription, follow, follow_many, open_writer, work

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


@pytest.mark.parametrize("function", [follow, follow_many, open_writer])
def test_a_url_with_a_fragment_is_refused_because_it_would_name_another_stream(url, function):
    for fragment in ("#1", "#"):
        with pytest.raises(ValueError, match="%23"):
            function(url + fragment)


@pytest.mark.parametrize("function", [follow, follow_many, open_writer])
def test_a_url_with_a_dot_segment_is_refused_because_it_would_name_another_stream(url, function):
    for name in ("../a", "./a", "a/..", "a/.?b=c"):
        with pytest.raises(ValueError, match="no segment"):
            function(f"{url}/{name}")


def test_other_dots_are_part_of_a_name(url):
    for name in (".../a", "..a/a..", ".a/a.", "a?b=/../"):
        open_writer(f"{url}/{name}").detach()


def test_a_writer_refuses_a_question_mark_that_begins_no_parameter(url):
    for name in ("?", "?1", "? And how?"):
        with pytest.raises(ValueError, match="%3F"):
            open_writer(url + name)
    with open_writer(f"{url}?gateway&key=1") as writer:
        writer.append(1)
    assert writer.count == 1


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
    ("type", "data", "text"),
    [
        ("text/plain; charset=ISO-8859-1", b"\x80\xe9", "€é"),
        ('text/plain; charset="windows-1251"', b"\xe4\xe0", "да"),
        ("text/plain; charset=us-ascii", "cé".encode(), "cé"),
        ("text/plain", b"c\xc3", "c\ufffd"),
    ],
)
def test_text_has_its_charset(server, url, name, type, data, text):
    send("PUT", url, data, type, stream_closed="true")
    assert [batch.text for batch in follow(url)] == [text]
    batches = follow_many(server.url, streams=[name])
    assert "".join(update.text for batch in batches for update in batch.updates) == text


@pytest.mark.parametrize(
    ("type", "body", "kind", "data"),
    [
        ("application/json", b"[1]", "messages", [1]),
        ("text/csv", b"1", "text", "1"),
        ("application/x-ndjson", b"1", "bytes", b"1"),
        *[
            (f"text/plain; charset={charset}", b"\x87\x40", "bytes", b"\x87\x40")
            for charset in ["utf-16", "shift_jis", "zlib"]
        ],
    ],
)
def test_only_the_member_that_fits_the_type_can_be_read(server, url, name, type, body, kind, data):
    send("PUT", url, body, type, stream_closed="true")
    [batch] = follow(url)
    update = next(iter(follow_many(server.url, streams=[name]))).updates[0]
    stop = threading.Event()
    worked = []
    work(
        f"{server.url}/__ds/subscriptions/{name}",
        lambda _, batch: (worked.append(batch), stop.set()),
        create=Subscription(streams=[name], start="-1"),
        stop=stop,
    )
    for value in (batch, update, *worked):
        copies = [
            pickle.loads(pickle.dumps(value)),
            copy.deepcopy(value),
            dataclasses.replace(value),
            value.__class__(**dataclasses.asdict(value)),
        ]
        for each in (value, *copies):
            assert (each, each.kind, getattr(each, kind)) == (value, kind, data)
            assert f"{kind}={data!r}" in repr(each) == pprint.pformat(each, width=1000)
            for wrong in {"messages", "text", "bytes"} - {kind}:
                named = "" if value is update else re.escape(type)
                with pytest.raises(TypeError, match=f"{named}.* is in `{kind}`, not in `{wrong}`"):
                    getattr(each, wrong)
        assert dict(inspect.getmembers(value))[kind] == data
    assert batch.__match_args__ == ("offset", "up_to_date")


def test_an_update_without_data_has_no_kind(server, name):
    [update] = next(iter(follow_many(server.url, streams=[name]))).updates
    assert (update.status, update.kind) == ("missing", None)
    assert (update.messages, update.text, update.bytes) == ([], "", b"")


def test_a_character_is_whole_although_a_new_loop_begins_at_each_byte(server, url, name):
    send("PUT", url, b"", "text/plain")
    texts = []
    offset = None
    for byte in "😀é".encode():
        send("POST", url, bytes([byte]), "text/plain")
        batch = next(iter(follow_many(server.url, streams=[name], offset=offset)))
        texts.append(batch.updates[0].text)
        assert batch.updates[0].bytes == bytes([byte])
        offset = batch.offset
    assert texts == ["", "", "", "😀", "", "é"]


def test_a_trim_drops_the_beginning_of_a_character(server, url, name):
    send("PUT", url, b"\xe2", "text/plain")
    first = next(iter(follow_many(server.url, streams=[name])))
    send("PATCH", url, stream_earliest_offset=send("POST", url, b"\x82\xac", "text/plain"))
    send("POST", url, "new", "text/plain", stream_closed="true")
    batches = follow_many(server.url, streams=[name], offset=first.offset)
    updates = [update for batch in batches for update in batch.updates]
    assert (updates[0].status, "".join(update.text for update in updates)) == ("trimmed", "new")


@pytest.mark.parametrize("loop", ["sync", "async"])
def test_a_compressed_history_is_decompressed(url, loop):
    async def collect(batches):
        return [batch async for batch in batches]

    send("PUT", url, "word " * 9000, "text/plain", stream_closed="true")
    headers = {"Accept-Encoding": "gzip"}
    assert httpx.get(url, headers=headers).headers["content-encoding"] == "gzip"
    batches = follow(url, headers=headers)
    [batch] = list(batches) if loop == "sync" else asyncio.run(collect(batches))
    assert batch.text == "word " * 9000


def test_a_synchronous_loop_works_inside_an_event_loop(url):
    async def main():
        return [batch.messages for batch in follow(url)]

    send("PUT", url, "1", stream_closed="true")
    assert asyncio.run(main()) == [[1]]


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


def test_follow_many_names_a_proxy_that_drops_the_query(server, url, name):
    for path in ("", "/folder/a"):
        send("PUT", url + path, "1")
    with Gateway(server.url, forwarding()) as gateway:
        # The server then returns a listing, the page of a stream, or 404.
        for folder in ("", f"/{name}/", f"/{name}/folder/"):
            batches = follow_many(gateway.url + folder, on_status=lambda it: pytest.fail(str(it)))
            with pytest.raises(StreamError, match="forwards the query") as caught:
                next(iter(batches))
            assert caught.value.code == "refused"


def test_a_proxy_that_drops_the_query_causes_an_error_and_no_repetition(server, url, name):
    send("PUT", url, "[1,2]")
    with Gateway(server.url, forwarding()) as gateway:
        batches = iter(follow(f"{gateway.url}/{name}"))
        assert next(batches).messages == [1, 2]
        with pytest.raises(StreamError, match="forwards the query"):
            next(batches)
        offset = send("POST", url, "3")
        send("POST", url, "4")
        for start in [offset, "now"]:
            with pytest.raises(StreamError, match="forwards the query"):
                next(iter(follow(f"{gateway.url}/{name}", offset=start)))


def test_a_proxy_that_drops_only_the_filter_causes_an_error(server, url, name):
    send("PUT", url, '[{"n":1},{"n":2}]', stream_closed="true")
    with Gateway(server.url, forwarding("offset", "live")) as gateway:
        for start in ["-1", "now"]:
            with pytest.raises(StreamError, match=r"not filtered.*forwards the query") as caught:
                next(iter(follow(f"{gateway.url}/{name}?where=n=2", offset=start)))
            assert caught.value.code == "refused"
    with Gateway(server.url, forwarding("offset", "live", "where")) as gateway:
        [batch] = follow(f"{gateway.url}/{name}?where=n=2")
        assert batch.messages == [{"n": 2}]


def test_a_proxy_that_drops_the_filter_only_from_live_reads_causes_an_error(server, url, name):
    send("PUT", url, '{"n":2}')

    def fault(request):
        if "live=" in request.path:
            forwarding("offset", "live", "timeout")(request)

    with Gateway(server.url, fault) as gateway:
        batches = iter(follow(f"{gateway.url}/{name}?where=n=2", idle_timeout=2))
        assert next(batches).messages == [{"n": 2}]
        send("POST", url, '{"n":1}')
        with pytest.raises(StreamError, match="not filtered"):
            next(batches)


def test_a_long_integer_is_delivered(server, url, name):
    digits = "7" * 4301
    send("PUT", url, f"[0,{digits},1]", stream_closed="true")
    [batch] = follow(url)
    update = next(iter(follow_many(server.url, streams=[name]))).updates[0]
    assert batch.messages == update.messages == [0, Decimal(digits), 1]
    assert type(batch.messages[2]) is int


@pytest.mark.parametrize("count", [3, 1000])
def test_a_request_that_is_too_long_is_refused(server, count):
    streams = [f"{number:0100}" for number in range(count)]
    with Gateway(server.url, lambda _: 414) as gateway:
        with pytest.raises(StreamError, match="too long") as caught:
            list(follow_many(gateway.url, streams=streams))
        assert caught.value.code == "refused"


@pytest.mark.parametrize("by_prefix", [True, False])
def test_the_204_of_a_proxy_does_not_end_a_read_of_many(server, url, name, by_prefix):
    options = {"prefix": name} if by_prefix else {"streams": [name]}
    send("PUT", url, "1")
    with Gateway(server.url, lambda _: 204 if len(gateway.requests) == 1 else None) as gateway:
        assert next(iter(follow_many(gateway.url, **options))).updates[0].messages == [1]


@pytest.mark.parametrize("loop", ["sync", "async"])
def test_only_307_and_308_are_followed_and_headers_reach_no_other_origin(server, url, name, loop):
    send("PUT", url, "1", stream_closed="true")

    async def collect(batches):
        return [batch async for batch in batches]

    def read(status, base=None):
        def redirect(_):
            location = f"{base or front.url}/{name}"
            return (status, {"location": location}) if len(front.requests) == 1 else None

        with Gateway(server.url, redirect) as front:
            batches = follow(f"{front.url}/{name}", headers={"X-Api-Key": "secret"})
            [batch] = list(batches) if loop == "sync" else asyncio.run(collect(batches))
            assert batch.messages == [1]
            return [request.headers["x-api-key"] for request in front.requests]

    with Gateway(server.url) as other:
        assert read(308) == read(302, other.url) == ["secret", "secret"]
        with pytest.raises(StreamError, match=f"301 moved to {other.url}/{name}"):
            read(301, other.url)
        assert other.requests == []
        assert read(307, other.url) == ["secret"]
        assert [request.headers["x-api-key"] for request in other.requests] == [None]


def test_proxy_variables_apply_only_with_trust_env(server, url, monkeypatch):
    send("PUT", url, "1", stream_closed="true")
    with Gateway(server.url) as proxy, socket.socket() as closed:
        monkeypatch.setenv("http_proxy", proxy.url.replace("/v1/stream", ""))
        monkeypatch.setenv("no_proxy", "fc00::/7")
        closed.bind(("127.0.0.1", 0))
        urls = iter([f"http://127.0.0.1:{closed.getsockname()[1]}/news", url])
        statuses = []
        assert list(follow(lambda: next(urls), on_status=statuses.append))
        assert proxy.requests == []
        assert "trust_env=True" in str(statuses[0].error)

        for variable in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(variable, raising=False)
        assert list(follow(url, trust_env=True))
        assert len(proxy.requests) == 1


def test_a_later_close_delivers_an_incomplete_last_character(url):
    send("PUT", url, b"c\xc3", "text/plain")
    batches = iter(follow(url))
    assert next(batches).text == "c"
    send("POST", url, stream_closed="true")
    assert [batch.text for batch in batches] == ["\ufffd"]
