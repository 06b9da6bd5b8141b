"""Frequent appends travel as the lines of one request."""

import asyncio
import gc
import json
import subprocess
import sys
import threading
import time
from unittest.mock import Mock

import pytest

import streamkeeper
from gateway import Gateway, LineRelay
from kit import create_key, until
from streamkeeper._client import batcher, live, live_route
from streamkeeper._client.duplex import Duplex
from streamkeeper._client.loop import background, call
from streamkeeper.streams import open_writer
from writer_kit import ENVIRONMENT, code_of, run, stored

pytestmark = pytest.mark.usefixtures("eager_live_batches")


class Job:
    """A writer of numbers behind a gateway."""

    def __init__(self, gateway, name, **options):
        self.gateway = gateway
        self.url = f"http://{gateway.target}/v1/stream/{name}"
        self.writer = open_writer(f"{gateway.url}/{name}", **options)
        self.count = 0

    def append(self):
        self.writer.append(self.count, timeout=0)
        self.count += 1

    def store(self):
        """Stores the next number. Returns whether its last attempt was a line."""
        self.append()
        self.writer.flush()
        return self.gateway.requests[-1].is_line

    def go_live(self):
        until(self.store, "line")
        return self

    @property
    def is_exact(self):
        return stored(self.url)[0] == list(range(self.count))


@pytest.fixture
def gateway(server):
    with Gateway(server.url, live="lines") as gateway:
        yield gateway


def once(fault):
    faults = [fault]
    return lambda request: faults.pop() if faults and request.is_line else None


def test_short_writers_share_one_live_batch(gateway, name):
    job = Job(gateway, name).go_live()
    assert all(job.store() for _ in range(20)) and job.is_exact
    del job
    gc.collect()
    assert Job(gateway, f"{name}later").store()
    assert len(gateway.live_batches) == 1


def test_rare_appends_begin_no_live_batch(gateway, name, monkeypatch):
    monkeypatch.setattr(live_route, "_OFTEN", 16)
    job = Job(gateway, name)
    assert not any(job.store() for _ in range(15))
    assert gateway.live_batches == []


def has_paused():
    return any(each.paused_until for each in live_route._histories.values())


def is_live_to(url):
    return any(
        key[1].startswith(url) and each.is_open
        for key, each in live_route._connections.copy().items()
    )


def test_a_direct_connection_has_a_live_batch(server, name):
    writer = open_writer(f"{server.url}/{name}")
    until(lambda: writer.append(0) or is_live_to(server.url), "live batch")
    writer.append(1)
    assert is_live_to(server.url) and stored(f"{server.url}/{name}")[0][-2:] == [0, 1]


@pytest.mark.parametrize("sign", ["port", "header", "forward proxy"])
def test_a_proxy_is_asked_once_and_receives_no_live_batch(name, sign, monkeypatch):
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 60)
    with (
        streamkeeper.TestServer("--anonymous", "*:*") as server,
        Gateway(server.url, live="lines" if sign == "header" else None) as gateway,
    ):
        job = Job(
            gateway, name, headers={"x-forwarded-for": "127.0.0.1"} if sign == "header" else {}
        )
        if sign == "forward proxy":
            monkeypatch.setenv("http_proxy", gateway.url.removesuffix("/v1/stream"))
            monkeypatch.setenv("no_proxy", "")
            job.writer = open_writer(f"{server.url}/{name}", trust_env=True)
        assert not any(job.store() for _ in range(10)) and job.is_exact
        assert not is_live_to(server.url)
    questions = sum(each.headers["stream-batch"] == "live" for each in gateway.requests)
    assert (questions, gateway.live_batches) == (1, [])


@pytest.mark.parametrize("answer", ["buffer", 200, 307, 401, 404])
def test_a_live_batch_that_is_not_accepted_holds_no_append_and_a_pause_follows(
    gateway, name, answer, monkeypatch, caplog
):
    monkeypatch.setattr(live, "_AGE_SECONDS", 4 if answer == "buffer" else 30)
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 60)
    gateway.live = answer
    job = Job(gateway, name)
    until(lambda: job.store() or gateway.live_batches, "live batch")
    until(has_paused, "pause")
    assert not any(job.store() for _ in range(5)) and job.is_exact
    until(lambda: gateway.live_batches[0].is_over, "end")
    assert (len(gateway.live_batches), caplog.records) == (1, [])


def test_a_live_batch_that_meets_a_proxy_takes_no_line(gateway, name, monkeypatch):
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 60)
    relay = LineRelay.relay

    def through_proxy(batch):
        batch.handler.client_address = ("127.0.0.1", 1)
        relay(batch)

    monkeypatch.setattr(LineRelay, "relay", through_proxy)
    job = Job(gateway, name)
    until(lambda: job.store() or has_paused(), "pause")
    assert not any(each.is_line for each in gateway.requests) and job.is_exact
    assert len(gateway.live_batches) == 1


@pytest.mark.parametrize(
    "fault",
    [
        "reset",
        "half line",
        "half answer",
        "lost",
        b"<h1>Gateway</h1>\n",
        b"\xff\n",
        b"[" * 100_000 + b"\n",
        b'{"id":1,"results":[]}\n',
    ],
    ids=lambda fault: str(fault[:12]),
)
def test_a_line_that_breaks_is_stored_once(gateway, name, fault, monkeypatch, caplog):
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 60)
    gateway.fault = once(fault)
    job = Job(gateway, name)
    until(lambda: job.store() or any(each.is_line for each in gateway.requests), "line")
    assert not any(job.store() for _ in range(5)) and job.is_exact
    assert (len(gateway.live_batches), caplog.records) == (1, [])


def test_a_broken_chunk_ends_the_live_batch(gateway, name, monkeypatch, caplog):
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 60)
    job = Job(gateway, name).go_live()
    gateway.live_batches[0].handler.wfile.write(b"no size\r\n")
    until(lambda: gateway.live_batches[0].is_over, "end", seconds=15)
    assert not job.store() and job.is_exact
    assert caplog.records == []


def test_a_silent_line_delays_no_other_and_is_repeated(gateway, name):
    slow, quick = (Job(gateway, f"{name}{n}", request_timeout=2).go_live() for n in range(2))
    gateway.fault = once("silent")
    slow.writer.append("silent", timeout=0)
    until(lambda: b"silent" in gateway.requests[-1].body, "line")
    assert quick.store()
    # The answers to other lines do not extend its time.
    until(lambda: quick.store() is not None and stored(slow.url)[0][-1] == "silent", "repetition")
    assert quick.is_exact and stored(slow.url)[0].count("silent") == 1


def test_an_idle_live_batch_ends_its_body(gateway, name, monkeypatch):
    monkeypatch.setattr(live, "_AGE_SECONDS", 1)
    job = Job(gateway, name).go_live()
    until(lambda: gateway.live_batches[-1].is_over, "end")
    assert gateway.live_batches[-1].is_complete and not has_paused()
    assert job.go_live().is_exact


def test_a_response_that_never_ends_is_closed(gateway, name, monkeypatch):
    may_end = threading.Event()
    answers_in = LineRelay.answers_in

    def endless(relay, response):
        yield from answers_in(relay, response)
        may_end.wait()

    monkeypatch.setattr(LineRelay, "answers_in", endless)
    monkeypatch.setattr(live, "_AGE_SECONDS", 1)
    monkeypatch.setattr(live_route, "_connections", {})
    try:
        job = Job(gateway, name, request_timeout=2).go_live()
        until(lambda: not live_route._connections, "end")
    finally:
        may_end.set()
    assert job.is_exact


@pytest.fixture
def pausing_jobs(gateway, name, monkeypatch):
    """Writers whose last append nobody has waited for. The first one's next append waits in a
    batcher that pauses after each line.
    """
    jobs = [Job(gateway, f"{name}{n}").go_live() for n in range(4)]
    for job in jobs:
        job.append()
    until(lambda: all(job.writer.count == job.count for job in jobs), "appends")
    monkeypatch.setattr(batcher, "_PACE_SECONDS", 60)
    jobs[0].append()
    call(asyncio.sleep(0))
    return jobs


def test_appends_during_a_pause_share_its_line_and_do_not_wake_the_loop(
    gateway, pausing_jobs, monkeypatch
):
    wake = Mock(wraps=background().call_soon_threadsafe)
    monkeypatch.setattr(background(), "call_soon_threadsafe", wake)
    for job in pausing_jobs[1:]:
        job.append()
    wake.assert_not_called()
    pausing_jobs[0].writer.flush()
    assert all(job.is_exact for job in pausing_jobs)
    assert len(json.loads(gateway.requests[-1].body)["entries"]) == len(pausing_jobs)


@pytest.mark.parametrize("call_name", ["flush", "close", "detach"])
def test_a_call_that_waits_ends_the_pause(pausing_jobs, call_name):
    job = pausing_jobs[1]
    began = time.monotonic()
    job.append()
    getattr(job.writer, call_name)()
    assert time.monotonic() - began < batcher._PACE_SECONDS / 2
    assert job.is_exact


def test_a_process_that_was_frozen_uses_no_old_live_batch(gateway, name, monkeypatch):
    job = Job(gateway, name).go_live()
    now = time.time
    monkeypatch.setattr(time, "time", lambda: now() + 40)
    assert not job.store()
    assert job.go_live().is_exact and len(gateway.live_batches) == 2


def test_a_line_that_the_server_does_not_run_becomes_a_request(name):
    with (
        streamkeeper.TestServer("--max-body", "1KiB") as server,
        Gateway(server.url, live="lines") as gateway,
    ):
        job = Job(gateway, name).go_live()
        gateway.requests.clear()
        assert code_of(job.writer.append, "x" * 2000) == "too_large"
    ways = [(each.is_batch, each.is_line) for each in gateway.requests]
    assert ways == [(True, True), (True, False), (False, False)]


def test_a_new_token_has_its_own_live_batch(tmp_path, name):
    keys = [create_key(tmp_path / "keys", "--grant", "*:*") for _ in range(2)]
    tokens = [f"Bearer {key}" for key in keys]
    current = {"authorization": tokens[0]}
    with (
        streamkeeper.TestServer("--keys", tmp_path / "keys") as server,
        Gateway(server.url, live="lines") as gateway,
    ):
        job = Job(gateway, name, headers=current.copy).go_live()
        current["authorization"] = tokens[1]
        until(lambda: job.store() and len(gateway.live_batches) == 2, "second live batch")
        job.go_live()
        assert [each.headers["authorization"] for each in gateway.live_batches] == tokens
        assert gateway.requests[-1].headers["authorization"] == tokens[1]


def test_many_users_have_a_limited_number_of_live_batches(gateway, name, monkeypatch):
    monkeypatch.setattr(live_route, "_MAX_CONNECTIONS", 2)
    monkeypatch.setattr(live_route, "_MAX_REMEMBERED", 3)
    monkeypatch.setattr(live_route, "_connections", {})
    monkeypatch.setattr(live_route, "_histories", {})
    jobs = [Job(gateway, f"{name}{n}", headers={"x-user": str(n)}) for n in range(6)]
    until(lambda: sum(job.store() for job in jobs) == 2, "lines")
    assert sum(job.store() for job in jobs) == len(gateway.live_batches) == 2
    assert len(live_route._histories) <= 3


def test_the_end_of_an_event_loop_ends_its_live_batch(gateway, name):
    async def main():
        async with streamkeeper.Answers(gateway.url).writer(name) as answer:
            while not gateway.requests[-1].is_line:
                await answer.send("token")
                await asyncio.sleep(0.02)

    asyncio.run(asyncio.wait_for(main(), 60))
    until(lambda: gateway.live_batches[0].is_over, "end", seconds=15)
    gc.collect()


LIVE_WRITER = """
import os, sys
from streamkeeper._client import live, live_route
from streamkeeper.streams import open_writer

live._AGE_SECONDS = 30
live_route._OFTEN = 1
writer = open_writer(sys.argv[1])

def go_live():
    while not any(each.is_open for each in live_route._connections.copy().values()):
        writer.append(None)

go_live()
"""

BOTH_WRITE = """
if child := os.fork():
    os.waitpid(child, 0)
go_live()
writer.append("parent" if child else "child")
writer.append("last")
"""

PARENT_DIES = """
if not os.fork():
    sys.stdin.read()
os._exit(0)
"""

PREFIXES = ["", "import gevent.monkey; gevent.monkey.patch_all()"]


@pytest.mark.parametrize("prefix", PREFIXES)
def test_a_fork_has_its_own_live_batch_and_none_delays_the_exit(server, gateway, name, prefix):
    began = time.monotonic()
    result = run(prefix + LIVE_WRITER + BOTH_WRITE, f"{gateway.url}/{name}")
    assert time.monotonic() - began < live._AGE_SECONDS
    assert result.returncode == 0, result.stderr
    messages = list(filter(None, stored(f"{server.url}/{name}")[0]))
    assert messages == ["child", "last", "parent", "last"]
    lines = [each for each in gateway.requests if each.is_line and b"null" not in each.body]
    assert (len(lines), len({each.peer for each in lines})) == (4, 2)


@pytest.mark.parametrize("prefix", PREFIXES)
def test_a_fork_does_not_keep_the_live_batch_of_its_parent_open(gateway, name, prefix):
    command = [sys.executable, "-c", prefix + LIVE_WRITER + PARENT_DIES, f"{gateway.url}/{name}"]
    # The child lives until the end of the block closes its input.
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=ENVIRONMENT) as parent:
        assert parent.wait() == 0
        until(lambda: gateway.live_batches[-1].is_over, "end", seconds=15)


def test_a_response_is_read_wherever_the_network_splits_it():
    pieces = [b"a\n", b"\r\n0\r\n\r\n", b"x" * 300]
    chunks = b"".join(b"%X\r\n%b\r\n" % (len(piece), piece) for piece in [*pieces, b""])
    response = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n" + chunks
    for size in range(1, len(response) + 1):
        heads, received = [], []
        duplex = Duplex(heads.append, received.append)
        duplex._socket = None
        ends = [duplex._parse(response[at : at + size]) for at in range(0, len(response), size)]
        assert ends == [False] * (len(ends) - 1) + [True]
        assert ([head.status for head in heads], received) == ([200], pieces)
