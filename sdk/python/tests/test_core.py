"""The one rule for retries, and what all public functions share through it."""

import asyncio
import socket
import threading

import httpx
import pytest

from gateway import Gateway
from streamkeeper import AnswerError, Answers
from streamkeeper._client.failure import Failure, refusal
from streamkeeper._client.loop import call
from streamkeeper._client.responses import Reply
from streamkeeper._client.retry import ENDLESS, Policy, Retries
from streamkeeper.streams import StreamError, follow, open_writer, work

OUTAGE = Failure("unavailable", "")
STALE = Failure("unavailable", "", is_stale=True)


@pytest.mark.parametrize(("policy", "longest"), [(Policy(600), 1), (ENDLESS, 4)])
def test_pauses_double_up_to_the_longest_and_begin_again_after_progress(policy, longest):
    retries = Retries(policy)
    for count in range(10):
        limit = min(0.1 * 2**count, longest)
        assert limit / 2 <= retries.after(OUTAGE) <= limit
    retries.reset()
    assert retries.after(OUTAGE) <= 0.1


def test_retry_after_lengthens_a_pause_but_not_beyond_the_time_of_the_policy():
    limited = refusal(Reply(429, {"retry-after": "30"}))
    assert 30 < Retries(ENDLESS).after(limited) <= 30.1
    assert Retries(Policy(5)).after(limited) == pytest.approx(5)


def test_a_policy_without_time_repeats_only_a_first_stale_connection():
    assert Retries(Policy(0)).after(OUTAGE) is None
    retries = Retries(Policy(0))
    assert [retries.after(STALE), retries.after(STALE)] == [0, None]


def test_only_an_endless_policy_repeats_a_401_and_not_twice_in_a_row():
    unauthorized = refusal(Reply(401, {}))
    assert Retries(Policy(600)).after(unauthorized) is None
    retries = Retries(ENDLESS)
    failures = [unauthorized, OUTAGE, unauthorized, unauthorized]
    assert [retries.after(each) is None for each in failures] == [False, False, False, True]
    assert Retries(ENDLESS).after(refusal(Reply(403, {}))) is None


@pytest.fixture
def absent():
    """The base URL of a server that is down."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{closed.getsockname()[1]}/v1/stream"


def first_error_of_work(base):
    stop = threading.Event()
    errors = []

    def on_status(status):
        errors.append(status.error)
        stop.set()

    work(f"{base}/__ds/subscriptions/a", print, stop=stop, on_status=on_status)
    return errors[0]


def test_only_the_errors_of_answers_name_their_variables(server, absent):
    with Gateway(server.url, lambda _: 200) as portal:
        for base, cause in [(absent, "does not answer"), (portal.url, "not from a stream server")]:
            error = first_error_of_work(base)
            assert (type(error), error.code) == (StreamError, "unavailable")
            assert cause in str(error)
            assert "STREAM_" not in str(error)
            with pytest.raises(AnswerError, match=f"{cause}.*STREAM_URL"):
                Answers(base, start_timeout=0).sync_load("a")


def test_a_reader_and_a_writer_outlast_the_400_page_of_a_proxy(server, name):
    with Gateway(server.url, lambda _: 400 if len(gateway.requests) % 2 else None) as gateway:
        with open_writer(f"{gateway.url}/{name}") as writer:
            writer.append(1)
        gateway.requests.clear()
        assert [batch.messages for batch in follow(f"{gateway.url}/{name}")] == [[1]]


def test_a_call_that_would_block_the_background_loop_is_no_error_of_answers(server, name):
    writer = open_writer(f"{server.url}/{name}")

    async def flush_in_background():
        writer.append(1)
        writer.flush()

    with pytest.raises(RuntimeError, match="cannot wait"):
        call(flush_in_background())
    writer.close()


def test_a_function_that_hangs_is_reported_with_its_limit(server, name):
    url = f"{server.url}/{name}"
    httpx.put(url, json=[1], headers={"stream-closed": "true"})
    statuses = []

    async def headers():
        if not statuses:
            await asyncio.sleep(600)

    async def main():
        async for _ in follow(url, headers=headers, on_status=statuses.append, idle_timeout=1):
            pass

    asyncio.run(main())
    assert "has not returned within 1 s" in str(statuses[0].error)
