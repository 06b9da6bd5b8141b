"""`append`, which stores one message."""

import asyncio
import gc
import math
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from gateway import Gateway
from streamkeeper._client.loop import call
from streamkeeper.streams import append, follow, open_writer
from streamkeeper.streams._writer import once
from writer_kit import code_of, is_append, stored

with_and_without_key = pytest.mark.parametrize("key", [{}, {"key": "a"}], ids=["no key", "key"])


@pytest.fixture(autouse=True)
def unknown_servers(monkeypatch):
    """An earlier gateway may have had the same port."""
    monkeypatch.setattr(once, "_checked_at", {})


@pytest.fixture(params=["sync", "async"])
def store(request):
    async def store_async(*arguments, **options):
        return await asyncio.create_task(append(*arguments, **options))

    if request.param == "sync":
        return append
    return lambda *arguments, **options: asyncio.run(store_async(*arguments, **options))


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


@pytest.fixture
def gateway(server):
    with Gateway(server.url, live="lines") as gateway:
        yield gateway


def methods_at(gateway):
    methods = [request.method for request in gateway.requests]
    gateway.requests.clear()
    return methods


def first_append(gateway, fault):
    faults = [fault]
    gateway.fault = lambda request: faults.pop() if faults and is_append(request) else None


def test_only_the_first_message_with_a_key_is_stored(store, url):
    first = store(url, [1], key=7, ttl=600)
    assert first.is_new
    assert store(url, 2).is_new
    last = store(url, 2)
    assert store(url, "other details", key="7") == (False, last.offset)
    assert stored(url) == ([[1], 2, 2], False)
    assert next(iter(follow(url, offset=first.offset))).messages == [2, 2]
    assert httpx.head(url, verify=False).headers["stream-ttl"] == "600"


def test_concurrent_calls_with_one_key_create_the_stream_and_store_one_message(url):
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda number: append(url, number, key="a"), range(8)))
    assert [number for number in range(8) if results[number].is_new] == stored(url)[0]
    assert len(stored(url)[0]) == 1


@with_and_without_key
@pytest.mark.parametrize("fault", ["lost", "reset", 502, 200])
def test_a_retry_stores_the_message_once(gateway, url, name, key, fault):
    append(url, 0)
    first_append(gateway, fault)
    result = append(f"{gateway.url}/{name}", 1, on_status=bool, **key)
    assert stored(url)[0] == [0, 1]
    assert result.is_new == (not key or fault != "lost")
    assert result.offset == httpx.head(url, verify=False).headers["stream-next-offset"]


@pytest.mark.parametrize("is_in_doubt", [False, True])
def test_a_forgotten_producer_continues_only_without_a_doubt(gateway, url, name, is_in_doubt):
    faults = [(403, {"producer-epoch": "5"}), *["lost"] * is_in_doubt]
    gateway.fault = lambda request: faults.pop() if faults and is_append(request) else None
    if is_in_doubt:
        assert code_of(append, f"{gateway.url}/{name}", 1, on_status=bool) == "superseded"
    else:
        append(f"{gateway.url}/{name}", 1)
    assert stored(url)[0] == [1]


def test_the_server_is_checked_once_and_again_after_a_failure(gateway, name):
    append(f"{gateway.url}/{name}/a/in", 1, key=1)
    assert methods_at(gateway) == ["OPTIONS", "POST", "PUT", "POST"]
    append(f"{gateway.url}/{name}/b/in", 1, key=1)
    assert methods_at(gateway) == ["POST", "PUT", "POST"]
    append(f"{gateway.url}/{name}/a/in", 2, key=2)
    assert methods_at(gateway) == ["POST"]
    first_append(gateway, 502)
    gateway.hides = ["stream-extensions"]
    assert code_of(append, f"{gateway.url}/{name}/a/in", 3, key=3, on_status=bool) == "refused"
    assert methods_at(gateway) == ["POST", "OPTIONS"]


@pytest.mark.parametrize("options_status", [None, 204, 405])
def test_data_with_a_key_reaches_only_a_server_that_applies_it(gateway, url, name, options_status):
    gateway.fault = lambda request: options_status if request.method == "OPTIONS" else None
    gateway.hides = ["stream-extensions"]
    assert code_of(append, f"{gateway.url}/{name}", 1, key="a") == "refused"
    assert not any(request.body for request in gateway.requests)
    gateway.hides = []
    assert append(f"{gateway.url}/{name}", 2, key="a").is_new
    assert stored(url)[0] == [2]


@with_and_without_key
def test_a_refusal_is_raised(store, url, key):
    store(url, "é", key="first", content_type="text/plain")
    assert code_of(store, url, 1, **key) == "refused"
    open_writer(url, content_type="text/plain").close()
    assert code_of(store, url, b"x", content_type="text/plain", **key) == "closed"
    assert not store(url, "x", key="first", content_type="text/plain").is_new
    assert httpx.get(url, verify=False).text == "é"


@with_and_without_key
def test_nothing_runs_after_a_call_or_its_time_limit(store, gateway, name, key):
    async def tasks():
        own = asyncio.all_tasks() - {asyncio.current_task()}
        return {task for task in own if "Pool" not in task.get_coro().__qualname__}

    before = call(tasks())
    for number in range(3):
        store(f"{gateway.url}/{name}", number, **key)
    gateway.fault = lambda request: 502 if is_append(request) else None
    with pytest.raises(TimeoutError, match=f"{name}: .*`timeout`.* may or may not be stored"):
        store(f"{gateway.url}/{name}?secret=1", 1, timeout=0.2, on_status=bool, **key)
    assert call(tasks()) <= before
    assert not gateway.live_batches and not any(it.is_batch for it in gateway.requests)


def test_an_async_function_for_headers_runs_in_the_loop_of_the_call(url):
    threads = set()

    async def headers():
        threads.add(threading.current_thread())
        return {}

    async def main():
        await append(url, 1, key="a", headers=headers)

    asyncio.run(main())
    assert threads == {threading.current_thread()}


def test_a_forgotten_await_is_logged(url, caplog):
    async def main():
        await append(url, 1)
        gc.collect()
        assert not caplog.text
        with warnings.catch_warnings(action="ignore"):
            append(url, 2)

    asyncio.run(main())
    assert "you must await it" in caplog.text
    assert stored(url)[0] == [1]


@pytest.mark.parametrize(
    "options",
    [
        *({"key": key} for key in [None, "", True, 1.5, b"a", "é", " a", "a\n", "a" * 257]),
        {"timeout": math.nan},
        {"message": "", "content_type": "text/plain"},
    ],
)
def test_an_invalid_argument_is_refused_at_once(options):
    with pytest.raises((TypeError, ValueError), match=f"`{next(iter(options))}`"):
        append("http://127.0.0.1:1/a", **{"message": 1, "timeout": 5, **options})
