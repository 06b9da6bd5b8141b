"""Connections that were closed or have expired while they were idle."""

import asyncio
import threading
import time

import pytest

from gateway import Gateway
from streamkeeper import AnswerError, Answers


@pytest.fixture
def pauses(monkeypatch):
    """The pauses between repetitions."""
    seen = []
    sleep = asyncio.sleep
    thread = threading.current_thread()

    async def record(seconds):
        # The loop of the synchronous functions may still run for earlier tests.
        if 0 < seconds < 2 and threading.current_thread() is thread:
            seen.append(seconds)
        await sleep(seconds)

    monkeypatch.setattr(asyncio, "sleep", record)
    return seen


async def open_several(answers, name):
    await asyncio.gather(*(answers.status(f"{name}-{n}") for n in range(5)))


def test_connections_that_were_closed_unnoticed_cost_one_immediate_repetition(server, name, pauses):
    stale = set()

    def fault(request):
        return "reset" if request.peer in stale else None

    async def job(gateway):
        answers = Answers(gateway.url)
        await open_several(answers, name)
        stale.update(request.peer for request in gateway.requests)
        assert len(stale) > 1
        gateway.requests.clear()
        await answers.status(name)
        assert [request.peer in stale for request in gateway.requests[:2]] == [True, False]
        assert not any(request.peer in stale for request in gateway.requests[1:])

    with Gateway(server.url, fault) as gateway:
        asyncio.run(job(gateway))
    assert pauses == []


def test_an_append_whose_connection_fails_is_stored_once(server, name):
    faults = ["lost", "lost"]

    def fault(request):
        return faults.pop() if faults and b"once" in request.body else None

    async def job(gateway):
        answers = Answers(gateway.url)
        async with answers.writer(name) as answer:
            await answer.send("once")
        stored = b"".join([piece async for piece in await answers.resume_body(name)])
        assert stored.count(b"once") == 1

    with Gateway(server.url, fault) as gateway:
        asyncio.run(job(gateway))
    assert not faults


def test_only_the_first_repetition_is_immediate(server, name, pauses):
    async def job(gateway):
        answers = Answers(gateway.url, start_timeout=0.3)
        await open_several(answers, name)
        gateway.fault = lambda request: "reset"
        gateway.requests.clear()
        with pytest.raises(AnswerError, match="does not answer"):
            await answers.load(name)
        assert len(gateway.requests) == len(pauses) + 2

    with Gateway(server.url) as gateway:
        asyncio.run(job(gateway))


@pytest.mark.parametrize(("seconds", "is_reused"), [(30, True), (60, False)])
def test_a_connection_expires_even_in_a_frozen_process(
    server, name, monkeypatch, seconds, is_reused
):
    async def job(gateway):
        answers = Answers(gateway.url)
        await answers.load(name)
        before = {request.peer for request in gateway.requests}
        later = time.time() + seconds
        monkeypatch.setattr(time, "time", lambda: later)
        await answers.load(name)
        assert (gateway.requests[-1].peer in before) == is_reused

    with Gateway(server.url) as gateway:
        asyncio.run(job(gateway))
