"""Sends the requests of a reader, in a synchronous or an asynchronous loop.

Both are the same generator. For `for`, each of its waits blocks, so it runs without an event loop.
"""

from __future__ import annotations

import asyncio
import inspect
import ssl
import time
from collections.abc import AsyncGenerator, Callable, Generator
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from .._client.connections import BlockingConnection, Connection, OwnConnections
from .._client.exchange import Exchange
from .._client.options import Access
from ._callbacks import guarded, warn_of_status
from ._reader import Reader
from ._session import FAILURES, Session, failed_function
from ._types import Status

Item = TypeVar("Item")


@dataclass(frozen=True)
class Settings:
    """The checked arguments that `follow` and `follow_many` share."""

    url: Any = field(repr=False)
    headers: Any = field(repr=False)
    on_status: Callable[[Status], object] | None
    idle_timeout: float
    tls: ssl.SSLContext | None
    trust_env: bool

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
        session = Session(
            self._new_reader(), settings.idle_timeout, settings.report, settings.trust_env
        )
        connections = OwnConnections(waits.connection)
        try:
            while not session.reader.is_finished:
                failure = None
                exchange = None
                try:
                    url = await waits.renew(settings.url, settings.idle_timeout)
                    headers = await waits.renew(settings.headers, settings.idle_timeout)
                    request, fields = session.prepare(url, headers)
                    access = Access(fields, settings.tls, settings.trust_env)
                    exchange = Exchange(access, connections)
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
                except FAILURES as error:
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

    async def renew(self, value: Any, seconds: float) -> Any:
        result = _call(value)
        try:
            async with asyncio.timeout(seconds):
                return await result if inspect.isawaitable(result) else result
        except Exception as cause:
            raise failed_function(cause) from cause


class _Blocking:
    """The waits of `for`."""

    connection = BlockingConnection

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def renew(self, value: Any, seconds: float) -> Any:
        result = _call(value)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError("an async function for `url` or `headers` needs `async for`")
        return result


def _run(work: Any) -> Any:
    """The result of a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("a blocking read has suspended")


def _call(value: Any) -> Any:
    try:
        return value() if callable(value) else value
    except Exception as cause:
        raise failed_function(cause) from cause
