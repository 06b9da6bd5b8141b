"""The requests that answers and their readers make."""

import asyncio
import json
import time
from contextlib import AsyncExitStack

import pytest

import streamkeeper
from gateway import Gateway
from kit import create_key, fetch, until
from streamkeeper import Answers


async def write_together(writers, rounds=5):
    """Each round waits until its events have reached a reader in this event loop."""
    async with AsyncExitStack() as stack:
        opened = [
            await stack.enter_async_context(answers.writer(name)) for answers, name in writers
        ]
        bodies = [await answers.resume_body(name) for answers, name in writers]

        async def step(answer, body, text):
            await answer.send(text)
            while b"data" not in (piece := await anext(body)):
                pass
            assert piece.startswith(f'data: "{text}"\n'.encode())

        for round in range(rounds):
            await asyncio.gather(
                *map(step, opened, bodies, [f"{name} {round}" for _, name in writers])
            )


def test_answers_share_their_appends_and_local_readers_read_nothing_back(server, name):
    with Gateway(server.url) as gateway:
        asyncio.run(
            write_together(
                [
                    (Answers(gateway.url, heartbeat=99, dead_after=999), f"{name}{n}")
                    for n in range(20)
                ]
            )
        )
    assert [request.is_batch for request in gateway.requests if b"data:" in request.body] == [
        True
    ] * 5
    assert sum(request.method == "GET" for request in gateway.requests) == 20


def test_a_new_answer_needs_two_round_trips(server, name):
    with Gateway(server.url) as gateway, Answers(gateway.url).sync_writer(name):
        assert [
            request.method for request in gateway.requests if b'"head"' not in request.body
        ] == ["PUT", "POST"]


def test_answers_with_different_keys_share_no_request(tmp_path):
    grants = "create,append,close,read,delete"
    keys = {
        user: create_key(tmp_path / "keys", "--grant", f"{grants}:{user}/")
        for user in ("ann", "bob")
    }
    with (
        streamkeeper.TestServer("--keys", tmp_path / "keys") as server,
        Gateway(server.url) as gateway,
    ):
        asyncio.run(
            write_together(
                [(Answers(gateway.url, auth=key), f"{user}/a") for user, key in keys.items()]
            )
        )
    batches = [request for request in gateway.requests if request.is_batch]
    seen = {
        (entry["stream"], r.headers["authorization"])
        for r in batches
        for entry in json.loads(r.body)["entries"]
    }
    assert seen == {(f"{user}/a", f"Bearer {key}") for user, key in keys.items()}


@pytest.mark.parametrize("status", [None, 403, 404, 413, 200], ids=str)
def test_without_batches_appends_are_single_and_a_silent_answer_is_stopped(server, name, status):
    hides = () if status else ["stream-batch-name"]
    with Gateway(
        server.url, lambda request: status if request.is_batch else None, hides=hides
    ) as gateway:
        answers = Answers(gateway.url, heartbeat=500, dead_after=999)
        asyncio.run(write_together([(answers, f"{name}{n}") for n in range(3)], 2))
        with answers.sync_writer(name) as answer:
            answers.sync_stop(name)
            answer.sleep(60)
            pytest.fail("the job continues")


def test_a_silent_answer_below_a_prefix_holds_no_request_and_is_stopped(server, answers, name):
    with Gateway(server.url) as gateway:
        with Answers(
            f"{gateway.url}/ü x".replace(" ", "%20"), heartbeat=500, dead_after=999
        ).sync_writer(name) as answer:
            until(
                lambda: sum(b'"head"' in request.body for request in gateway.requests) > 1, "probes"
            )
            answers.sync_stop(["ü x", name])
            answer.sleep(60)
            pytest.fail("the job continues")
        assert not [request for request in gateway.requests if "live=" in request.path]


@pytest.mark.parametrize("fault", [None, "buffer", 400])
def test_another_reader_needs_no_request_for_a_token_unless_a_proxy_forces_it(
    server, answers, name, fault
):
    with Gateway(
        server.url, lambda request: fault if "live=sse" in request.path else None
    ) as gateway:
        with answers.sync_writer(name) as answer:
            body = (
                piece for piece in Answers(gateway.url).sync_resume_body(name) if b"data" in piece
            )
            for number in range(15):
                answer.write(f" a: b\ndata:  ü{number}\n\n")
                assert f" a: b\ndata:  ü{number}\nid: ".encode() in next(body)
        assert list(body) == []
    assert fault or len(gateway.requests) < 8


def test_flush_interval_joins_tokens(server, name):
    with (
        Gateway(server.url) as gateway,
        Answers(gateway.url, flush_interval=60).sync_writer(name) as answer,
    ):
        for number in range(20):
            answer.send(number)
            time.sleep(0.01)
    assert sum(b"data:" in request.body for request in gateway.requests) <= 3
    assert fetch(f"{server.url}/{name}")[2].count(b"data:") == 20


def test_bytes_that_are_not_text_are_stored(answers, name):
    with answers.sync_writer(name) as answer:
        answer.write(b"data: \xff\n\n")
    assert fetch(answers.url(name))[2].endswith(b"data: \xff\n\n")
