"""Sends the requests of a reader, in a synchronous or an asynchronous loop.

Both are the same generator. For `for`, each of its waits blocks, so it runs without an event loop.
"""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import AsyncGenerator, Callable, Generator
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from .._client.connections import BlockingConnection, Connection, OwnConnections
from .._client.credentials import Credentials, Target
from .._client.exchange import Exchange
from .._client.failure import Failure
from ._callbacks import guarded, warn_of_status
from ._errors import Detour
from ._reader import Reader
from ._session import Session
from ._types import Status

Item = TypeVar("Item")


@dataclass(frozen=True)
class Settings:
    """The checked arguments that `follow` and `follow_many` share."""

    credentials: Credentials
    on_status: Callable[[Status], object] | None
    idle_timeout: float

    def report(self, status: Status) -> None:
        guarded("on_status", self.on_status or warn_of_status)(status)


class Follower(Generic[Item]):
    """The result of `follow` or `follow_many`, for `for` and `async for`.

    Each loop has its own connection, and begins at the offset that you have passed. Leaving the
    loop, or cancelling its task, closes the connection.
    """

    def __init__(self, new_reader: Callable[[], Reader[Item]], settings: Settings) -> None:
        self._new_reader = new_reader
        self._settings = settings

    def __iter__(self) -> Generator[Item, None, None]:
        if inspect.iscoroutinefunction(self._settings.on_status):
            raise TypeError("an async `on_status` needs `async for`")
        items = self._read(_Blocking())
        try:
            while (item := _run(anext(items, None))) is not None:
                yield item
        finally:
            _run(items.aclose())

    def __aiter__(self) -> AsyncGenerator[Item, None]:
        return self._read(_Suspending())

    async def _read(self, waits: _Suspending | _Blocking) -> AsyncGenerator[Item, None]:
        # This is one generator, because Python would close nested ones in any order.
        settings = self._settings
        session = Session(self._new_reader(), settings.idle_timeout, settings.report)
        connections = OwnConnections(waits.connection)
        try:
            while not session.reader.is_finished:
                failure: Failure | Detour | None = None
                exchange = None
                try:
                    target = await waits.renew(settings.credentials, settings.idle_timeout)
                    request = session.prepare(target)
                    exchange = Exchange(target.access, connections)
                    reply = await exchange.send(request, session.first_byte_seconds)
                    for item in session.begin(reply):
                        yield item
                    while not session.reader.is_finished:
                        if (piece := await exchange.read()) is None:
                            break
                        for item in session.take(piece):
                            yield item
                        # The server sends whole events, but a proxy may hold the rest until its
                        # buffer is full.
                        if session.is_inside_event:
                            exchange.expect_within(session.first_byte_seconds)
                except (Failure, Detour) as error:
                    failure = error
                finally:
                    if exchange:
                        exchange.close()
                await waits.sleep(session.end(exchange.head if exchange else None, failure))
        finally:
            connections.close()


class _Suspending:
    """The waits of `async for`."""

    connection = Connection

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def renew(self, credentials: Credentials, seconds: float) -> Target:
        return await credentials.renew(seconds)


class _Blocking:
    """The waits of `for`."""

    connection = BlockingConnection

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def renew(self, credentials: Credentials, seconds: float) -> Target:
        return credentials.renew_blocking()


def _run(work: Any) -> Any:
    """The result of a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a blocking read has suspended")
