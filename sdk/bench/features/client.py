"""The rows that run in Python, as in client.js: python client.py FUNCTION ARGUMENT..."""

import asyncio
import gc
import inspect
import itertools
import json
import os
import statistics
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from typing import Any

import httpx
import redis
import redis.asyncio
from redis_inboxes import Handler, RedisInboxes
from starlette.requests import Request

from streamkeeper import streams
from streamkeeper.chats import Chats

URL = os.environ["STREAM_URL"]
NEW = os.environ["NEW"]
N = int(os.environ["N"])
REDIS: dict[str, Any] = {"host": "127.0.0.1", "port": int(os.environ.get("REDIS_PORT", 0))}

JOB_MESSAGES = 30
JOB_PAUSE = 0.1
MESSAGES_PER_STREAM = 100
STREAMS_PER_READ = 100
PIPELINE = 1000
CONCURRENCY = 16
TURNS = 20
REDIS_CONNECTIONS = 64
INBOX_MESSAGES = 5
INBOX_SLOTS = 50
DELAY_WORKERS = 3
DELAY_INBOXES = 10
DELAY_PAUSE = 0.05
SLEEPER_SLOTS = 2
SLEEPER_INBOXES = 8


def message(n: int) -> dict[str, object]:
    text = "compiled a module, with the usual amount of text in its line, and no warning"
    return {"n": n, "level": "error" if n % 100 == 7 else "info", "text": text}


def clocks() -> dict[str, float]:
    # Linux derives the id of a process's CPU clock from its pid.
    ids = [(~int(pid) << 3) | 2 for pid in os.environ["STORE_PIDS"].split()]
    server = sum(map(time.clock_gettime, ids))
    return {"time": time.perf_counter(), "client": time.process_time(), "server": server}


@contextmanager
def timed() -> Iterator[list[float]]:
    """Reports the cost of the block to shell.js. If it lists times, their median is its time."""
    # Otherwise a short block may pay for the first full collection after the imports.
    gc.collect()
    before = clocks()
    times: list[float] = []
    yield times
    cost = {name: 1000 * (value - before[name]) for name, value in clocks().items()}
    if times:
        cost["time"] = 1000 * statistics.median(times)
    os.write(3, json.dumps(cost).encode() + b"\n")


def follow() -> None:
    with timed():
        assert sum(len(batch.messages) for batch in streams.follow(f"{URL}/log")) == N


def fetch() -> None:
    with httpx.Client(headers={"accept-encoding": "identity"}) as client, timed():
        assert len(client.get(f"{URL}/log?page-size=all").json()) == N


async def load() -> None:
    chats = Chats()
    # The first request loads modules.
    await chats.load([NEW, "missing"])
    with timed():
        assert len(await chats.load([NEW, "chat"])) == 2 * N


def history(times: str) -> None:
    with httpx.Client(headers={"accept-encoding": "identity"}) as client, timed():
        for _ in range(int(times)):
            client.get(f"{URL}/{NEW}/chat/history").raise_for_status().json()


async def answer(turn: object) -> AsyncIterator[dict[str, str]]:
    yield {"type": "text-start", "id": "0"}
    yield {"type": "text-delta", "id": "0", "delta": "word " * 400}
    yield {"type": "text-end", "id": "0"}


async def turns() -> None:
    ended = asyncio.Event()
    chats = Chats(on_end=lambda *_: ended.set())
    headers = [(b"content-type", b"application/json")]
    scope = {"type": "http", "method": "POST", "path": "/", "query_string": b"", "headers": headers}

    async def send(part: Any) -> None:
        assert part.get("status", 200) < 300

    async def ask(id: str) -> None:
        question = {"id": id, "role": "user", "parts": [{"type": "text", "text": "word " * 40}]}
        body = json.dumps({"kind": "ask", "tab": "t", "message": question}).encode()
        parts: asyncio.Queue[Any] = asyncio.Queue()
        parts.put_nowait({"type": "http.request", "body": body})
        ended.clear()
        response: Any = await chats.handle(Request(scope, parts.get), [NEW, "chat"], answer)
        await response(scope, parts.get, send)
        await ended.wait()

    await ask("first")
    with timed():
        for n in range(TURNS):
            await ask(f"new{n}")


def stored(name: str) -> int:
    return int(httpx.head(f"{URL}/{name}").headers["stream-message-count"])


def write() -> None:
    writer = streams.open_writer(f"{URL}/{NEW}")
    with timed(), writer:
        for n in range(N):
            writer.append(message(n))
    assert stored(NEW) == N


def one_by_one(store: Callable[[int], object]) -> None:
    for n in range(N):
        store(n)
    with timed():
        for n in range(N):
            store(n)


async def one_by_one_async(store: Callable[[int], Awaitable[object]]) -> None:
    for n in range(N):
        await store(n)
    with timed():
        for n in range(N):
            await store(n)


def awaited() -> None:
    """Outside a `with` block, `append` waits for storage."""
    writer = streams.open_writer(f"{URL}/{NEW}")
    one_by_one(lambda n: writer.append(message(n)))
    writer.close()
    assert stored(NEW) == 2 * N


async def awaited_async() -> None:
    writer = await streams.open_writer(f"{URL}/{NEW}")
    await one_by_one_async(lambda n: writer.append(message(n)))
    await writer.close()
    assert stored(NEW) == 2 * N


def append_with_key() -> None:
    keys = itertools.count()
    one_by_one(lambda n: streams.append(f"{URL}/{NEW}", message(n), key=next(keys)))
    assert stored(NEW) == 2 * N


def post() -> None:
    with httpx.Client() as client:
        client.put(f"{URL}/{NEW}", json=[])
        one_by_one(lambda n: client.post(f"{URL}/{NEW}", json=message(n)))
    assert stored(NEW) == 2 * N


async def run_jobs(write: Callable[[int, int], Awaitable[object]]) -> None:
    async def run(job: int) -> None:
        began = time.monotonic() + JOB_PAUSE * job / N
        for n in range(JOB_MESSAGES):
            await asyncio.sleep(began + n * JOB_PAUSE - time.monotonic())
            await write(job, n)

    await asyncio.gather(*map(run, range(N)))


async def jobs() -> None:
    writers = await asyncio.gather(*(streams.open_writer(f"{URL}/{NEW}/{n}") for n in range(N)))
    async with AsyncExitStack() as blocks:
        for writer in writers:
            await blocks.enter_async_context(writer)
        with timed():
            await run_jobs(lambda job, n: writers[job].append(message(n)))
            await asyncio.gather(*(writer.flush() for writer in writers))
        await asyncio.gather(*(writer.close() for writer in writers))
    assert stored(f"{NEW}/{N - 1}") == JOB_MESSAGES


async def work() -> None:
    stop = asyncio.Event()
    left = N * MESSAGES_PER_STREAM

    async def handle(stream: str, batch: streams.WorkBatch) -> None:
        nonlocal left
        left -= len(batch.messages)
        if left <= 0:
            stop.set()

    url = f"{URL}/__ds/subscriptions/{NEW}"
    with timed():
        await streams.work(url, handle, concurrency=CONCURRENCY, stop=stop)
    assert left == 0


class OurInboxes:
    async def open_writer(self, inbox: str) -> Any:
        return await streams.open_writer(f"{URL}/{inbox}")

    async def work(self, handle: Handler, *, concurrency: int, stop: asyncio.Event) -> None:
        url = f"{URL}/__ds/subscriptions/{NEW}"
        await streams.work(url, handle, single=True, concurrency=concurrency, stop=stop)


def inboxes_in(store: str) -> OurInboxes | RedisInboxes:
    return RedisInboxes(REDIS, NEW) if store == "redis" else OurInboxes()


async def run_fleet(store: str, workers: int, concurrency: int, left: int, step: float) -> None:
    inboxes = inboxes_in(store)
    stop = asyncio.Event()

    async def handle(inbox: str, batch: object) -> None:
        nonlocal left
        if step:
            await asyncio.sleep(step)
        left -= 1
        if left == 0:
            stop.set()

    with timed():
        await asyncio.gather(
            *(inboxes.work(handle, concurrency=concurrency, stop=stop) for _ in range(workers))
        )
    assert left == 0


async def steps(store: str) -> None:
    await run_fleet(store, 1, INBOX_SLOTS, N * INBOX_MESSAGES, 0)


async def fleet(store: str, workers: str) -> None:
    count = int(workers) * SLEEPER_INBOXES * INBOX_MESSAGES
    await run_fleet(store, int(workers), SLEEPER_SLOTS, count, N / 1000)


async def delay(store: str) -> None:
    inboxes = inboxes_in(store)
    writers = [await inboxes.open_writer(f"{NEW}/quick{n}") for n in range(DELAY_INBOXES)]
    stop = asyncio.Event()
    begun: asyncio.Queue[float] = asyncio.Queue()

    async def handle(inbox: str, batch: object) -> None:
        if "quick" in inbox:
            begun.put_nowait(time.perf_counter())
        else:
            await stop.wait()

    async with asyncio.TaskGroup() as workers:
        for _ in range(DELAY_WORKERS):
            workers.create_task(inboxes.work(handle, concurrency=INBOX_SLOTS, stop=stop))
        with timed() as times:
            for n in range(N):
                await asyncio.sleep(DELAY_PAUSE)
                sent_at = time.perf_counter()
                await writers[n % len(writers)].append(message(n))
                times.append(await begun.get() - sent_at)
        stop.set()


def redis_write() -> None:
    client = redis.Redis(**REDIS)
    pipeline = client.pipeline(transaction=False)
    with timed():
        for n in range(N):
            pipeline.xadd(NEW, {"m": json.dumps(message(n))})
            if n % PIPELINE == PIPELINE - 1:
                pipeline.execute()
        pipeline.execute()
    assert client.xlen(NEW) == N
    client.delete(NEW)


def redis_awaited() -> None:
    client = redis.Redis(**REDIS)
    one_by_one(lambda n: client.xadd(NEW, {"m": json.dumps(message(n))}))
    assert client.xlen(NEW) == 2 * N


async def redis_awaited_async() -> None:
    async with redis.asyncio.Redis(**REDIS) as client:
        await one_by_one_async(lambda n: client.xadd(NEW, {"m": json.dumps(message(n))}))
        assert await client.xlen(NEW) == 2 * N


async def redis_jobs() -> None:
    pool = redis.asyncio.BlockingConnectionPool(max_connections=REDIS_CONNECTIONS, **REDIS)
    client = redis.asyncio.Redis(connection_pool=pool)
    await asyncio.gather(*(client.ping() for _ in range(REDIS_CONNECTIONS)))
    with timed():
        await run_jobs(lambda job, n: client.xadd(f"{NEW}/{job}", {"m": json.dumps(message(n))}))
    await pool.disconnect()


def redis_work() -> None:
    client = redis.Redis(**REDIS)
    pipeline = client.pipeline(transaction=False)
    keys = [f"jobs/{n}" for n in range(N)]
    for key in keys:
        pipeline.xgroup_create(key, NEW, "0")
    pipeline.execute()
    left = N * MESSAGES_PER_STREAM
    with timed():
        for first in range(0, N, STREAMS_PER_READ):
            some = dict.fromkeys(keys[first : first + STREAMS_PER_READ], ">")
            for key, entries in client.xreadgroup(NEW, "worker", some):
                left -= len([json.loads(fields[b"m"]) for _, fields in entries])
                pipeline.xack(key, NEW, *(id for id, _ in entries))
            pipeline.execute()
    assert left == 0


if inspect.iscoroutine(result := globals()[sys.argv[1]](*sys.argv[2:])):
    asyncio.run(result)
