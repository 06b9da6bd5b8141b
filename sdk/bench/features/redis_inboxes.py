"""The worker of redis-inboxes.js, which explains it, and stores its scripts in Redis."""

import asyncio
import json
import uuid
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any

import redis
import redis.asyncio

Handler = Callable[[str, Any], Coroutine[Any, Any, None]]


@dataclass
class Batch:
    messages: list[Any]


@dataclass
class Writer:
    append: Callable[[object], Awaitable[object]]


class RedisInboxes:
    def __init__(self, address: dict[str, Any], prefix: str) -> None:
        self._redis: Any = redis.asyncio.Redis(
            decode_responses=True, socket_timeout=None, max_connections=1000, **address
        )
        self._prefix = prefix
        with redis.Redis(**address) as client:
            self._send = self._redis.register_script(client.get("script:send"))
            self._finish = self._redis.register_script(client.get("script:finish"))

    async def open_writer(self, inbox: str) -> Writer:
        return Writer(lambda message: self._send([self._prefix, inbox], [json.dumps(message)]))

    async def work(self, handle: Handler, *, concurrency: int, stop: asyncio.Event) -> None:
        async with asyncio.TaskGroup() as steps:
            taking = steps.create_task(self._take(handle, concurrency, steps))
            await stop.wait()
            taking.cancel()

    async def _take(self, handle: Handler, concurrency: int, steps: asyncio.TaskGroup) -> None:
        name = str(uuid.uuid4())
        ready = {f"{self._prefix}:ready": ">"}
        running: set[asyncio.Task[None]] = set()
        while True:
            if len(running) == concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            room = concurrency - len(running)
            [(_, tickets)] = await self._redis.xreadgroup("workers", name, ready, room, block=0)
            for ticket, fields in tickets:
                step = steps.create_task(self._step(handle, name, ticket, fields["inbox"]))
                running.add(step)
                step.add_done_callback(running.discard)

    async def _step(self, handle: Handler, name: str, ticket: str, inbox: str) -> None:
        cursor = await self._redis.hget(f"{self._prefix}:cursors", inbox) or "0"
        [(id, fields)] = await self._redis.xrange(inbox, f"({cursor}", count=1)
        await handle(inbox, Batch([json.loads(fields["m"])]))
        await self._finish([self._prefix, inbox], [ticket, name, id])
