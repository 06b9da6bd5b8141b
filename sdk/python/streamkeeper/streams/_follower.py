"""Sends the requests of a reader, in a synchronous or an asynchronous loop."""

from __future__ import annotations

import asyncio
import inspect
import socket
import ssl
import threading
import time
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Any, AsyncGenerator, Awaitable, Callable, Generator, Generic, Iterator, TypeVar

import httpx

from .._client.connections import _default_tls
from .._client.tasks import logger, spawn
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

    def client_options(self) -> dict[str, Any]:
        return {"verify": self.tls or _default_tls(), "trust_env": self.trust_env}

    def report(self, status: Status) -> None:
        """Calls `on_status`, which may be `async`. Logs its exception."""
        if not self.on_status:
            if status.error:
                logger.warning("Trying again. %s", status.error)
            return
        try:
            if inspect.isawaitable(result := self.on_status(status)):
                spawn(asyncio.wait_for(result, None), _log_failed_callback)
        except Exception as error:
            _log_failed_callback(error)


class Follower(Generic[Item]):
    """The result of `follow` or `follow_many`, for `for` and `async for`.

    Each loop has its own connection, and begins at the offset that you have passed. Leaving the
    loop, or cancelling its task, closes the connection.
    """

    def __init__(self, new_reader: Callable[[], Reader[Item]], settings: Settings) -> None:
        self._new_reader = new_reader
        self._settings = settings

    def __iter__(self) -> Generator[Item, None, None]:
        settings = self._settings
        if inspect.iscoroutinefunction(settings.on_status):
            raise TypeError("an async `on_status` needs `async for`")
        session = Session(
            self._new_reader(), settings.idle_timeout, settings.report, settings.trust_env
        )
        with httpx.Client(**settings.client_options()) as client:
            while not session.reader.is_finished:
                failure = None
                try:
                    url = _renew(settings.url)
                    request = session.prepare(client, url, _renew(settings.headers))
                    with closing(_send(session, client, request)) as response:
                        yield from _read(session, response)
                except FAILURES as error:
                    failure = error
                time.sleep(session.end(failure))

    async def __aiter__(self) -> AsyncGenerator[Item, None]:
        # This is one generator, because Python would close nested ones in any order.
        settings = self._settings
        session = Session(
            self._new_reader(), settings.idle_timeout, settings.report, settings.trust_env
        )
        async with httpx.AsyncClient(**settings.client_options()) as client:
            while not session.reader.is_finished:
                failure = None
                response = None
                try:
                    url = await _renew_async(settings.url, settings.idle_timeout)
                    headers = await _renew_async(settings.headers, settings.idle_timeout)
                    response = await client.send(session.prepare(client, url, headers), stream=True)
                    while request := session.redirected(response):
                        await response.aclose()
                        response = await client.send(request, stream=True)
                    session.begin(response)
                    pieces = response.aiter_bytes()
                    while not session.reader.is_finished:
                        piece = await _within(session.next_piece_seconds(), _next(pieces))
                        if piece is None:
                            break
                        for item in session.take(piece):
                            yield item
                    for item in session.finish():
                        yield item
                except FAILURES as error:
                    failure = error
                finally:
                    if response:
                        await response.aclose()
                await asyncio.sleep(session.end(failure))


def _send(session: Session[Item], client: httpx.Client, request: httpx.Request) -> httpx.Response:
    response = client.send(request, stream=True)
    while redirected := session.redirected(response):
        response.close()
        response = client.send(redirected, stream=True)
    return response


def _read(session: Session[Item], response: httpx.Response) -> Generator[Item, None, None]:
    session.begin(response)
    pieces = response.iter_bytes()
    while not session.reader.is_finished:
        piece = _next_within(session.next_piece_seconds(), pieces, response)
        if piece is None:
            break
        yield from session.take(piece)
    yield from session.finish()


def _next_within(
    seconds: float | None, pieces: Iterator[bytes], response: httpx.Response
) -> bytes | None:
    if seconds is None:
        return next(pieces, None)
    timer = threading.Timer(seconds, _hang_up, [response])
    timer.daemon = True
    timer.start()
    try:
        return next(pieces, None)
    finally:
        timer.cancel()


def _hang_up(response: httpx.Response) -> None:
    """Ends a read in another thread."""
    with suppress(OSError):
        response.extensions["network_stream"].get_extra_info("socket").shutdown(socket.SHUT_RDWR)


def _call(value: Any) -> Any:
    try:
        return value() if callable(value) else value
    except Exception as cause:
        raise failed_function(cause) from cause


def _renew(value: Any) -> Any:
    result = _call(value)
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("an async function for `url` or `headers` needs `async for`")
    return result


async def _renew_async(value: Any, seconds: float) -> Any:
    result = _call(value)
    try:
        return await _within(seconds, result) if inspect.isawaitable(result) else result
    except Exception as cause:
        raise failed_function(cause) from cause


async def _next(pieces: Any) -> Any:
    try:
        return await pieces.__anext__()
    except StopAsyncIteration:
        return None


async def _within(seconds: float | None, work: Awaitable[Any]) -> Any:
    """Before Python 3.12, `wait_for` drops a cancellation that comes together with the result."""
    if seconds is None:
        return await work
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait([task], timeout=seconds)
        if not task.done():
            raise TimeoutError(f"nothing has arrived for {seconds} s")
        return task.result()
    finally:
        if task.cancel():
            await asyncio.wait([task])
        if not task.cancelled():
            # Otherwise asyncio logs a failure that has coincided with a cancellation.
            task.exception()


def _log_failed_callback(error: Exception) -> None:
    logger.error("on_status has failed: %r", error, exc_info=error)
