"""The public function and its two kinds of writer."""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Awaitable, Callable, Coroutine, Generator, Mapping
from typing import Any, TypeVar

from ..._client.failure import Failure
from ..._client.loop import background, call, running_loop
from .._types import Status
from .claim import Claimant, Settings
from .link import Link
from .sender import Sender
from .unconfirmed import watch

T = TypeVar("T")

_HEADER_VALUE = re.compile(r"[!-~]([ -~]*[!-~])?")
"""Text that a header carries unchanged."""

_LONGEST_REQUEST_SECONDS = 1e6


def open_writer(
    url: str | Callable[[], str | Awaitable[str]],
    *,
    name: str | None = None,
    replay: bool = False,
    content_type: str = "application/json",
    ttl: int | None = None,
    headers: Mapping[str, str]
    | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]]
    | None = None,
    on_status: Callable[[Status], object] | None = None,
    request_timeout: float = 30.0,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Writer:
    """Opens a writer that stores each message once and in order, or raises a `StreamError`. It
    creates the stream if that is missing, and never writes to a later stream of the same name.

        with open_writer("http://localhost:4437/v1/stream/news") as writer:
            writer.append({"title": "Hello"})

    With `async with` or `await`, you receive an `AsyncWriter`. Inside a running event loop, the
    writer therefore opens at its first use; elsewhere at once.

    Only the server's own refusal, or a proxy's 413, ends the writer. It retries every other failure
    without a limit, after a pause of up to 4 s plus the response's `Retry-After`.

    Args:
        url: The stream's URL, or a function as for `headers`. A URL that is signed for POST cannot
            create the stream.
        name: A stable name of the job, in printable ASCII. A newer writer of that name supersedes
            this one, and learns its `count`. Without a name, any number of writers share the
            stream.
        replay: Skips the first `count` calls of `append`, for a job that repeats its messages from
            the beginning. It needs a `name`.
        content_type: The type of the stream.
        ttl: Seconds without a read or write after which the stream expires, if this call creates
            it.
        headers: The headers of each request, or a function that returns them. A plain function
            runs in another thread; an async one in the loop of `async with`. Writers with equal
            headers share requests. For a shared request, the result of a function is reused for up
            to a second.
        on_status: Called when the writer has connected, and whenever it fails for a new reason. It
            runs in the loop of `async with`, or else in the background thread, and must not block.
            By default, failures are warnings of the logger `streamkeeper`.
        request_timeout: Seconds of silence after which a request is repeated.
        tls: The settings for HTTPS, such as your own authority or a client certificate.
        trust_env: Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.

    Raises:
        ValueError: If an argument is invalid. A wrong type causes a `TypeError`.
    """
    if name is not None and not _HEADER_VALUE.fullmatch(name):
        raise ValueError("`name` must be printable ASCII, without spaces at its ends")
    if replay and not name:
        raise ValueError("`replay` needs a `name`, whose appends are counted")
    if not _HEADER_VALUE.fullmatch(content_type):
        raise ValueError('`content_type` must be a type such as "text/plain"')
    if ttl is not None and not (type(ttl) is int and ttl > 0):
        raise ValueError("`ttl` must be a whole number of seconds above 0")
    if not request_timeout > 0:
        raise ValueError("`request_timeout` must be seconds above 0")
    limit = min(request_timeout, _LONGEST_REQUEST_SECONDS)
    link = Link(url, headers, on_status, limit, tls, trust_env)
    return Writer(link, Settings(name, replay, content_type, ttl))


class Writer:
    """Appends to one stream. Its first `StreamError` is final: every later call raises it, and the
    stream contains the messages up to some point, without a gap.

    A background thread sends the messages. Threads may share a writer, but the child of a fork
    must open its own. At exit, the messages that wait have 25 s. If they are not stored, and no
    call has raised the error, the logger `streamkeeper` reports their number.

    The end of a `with` block calls `close`, unless you have called `detach`. An exception calls
    `detach`. After `KeyboardInterrupt`, `SystemExit` or a cancellation, the block does not wait
    for the messages, which continue to travel.
    """

    def __init__(self, link: Link, settings: Settings) -> None:
        self._link = link
        self._settings = settings
        self._opened: Sender | None = None
        self._opening = asyncio.Lock()
        if not running_loop():
            self._sender()

    @property
    def count(self) -> int | None:
        """The number of `append` calls that this `name` has stored, including those of earlier
        writers. Without a name, only this writer's calls count. It is `None` if the server is not
        Streamkeeper, or if another client has written with this name.
        """
        return self._sender().count

    def append(self, message: Any) -> None:
        """Queues a message, and then waits while more than 4 MiB are not stored. A JSON stream
        takes any JSON value, and a list is one message. Other streams take `str` or `bytes`.

        Raises:
            TypeError: If the message does not fit the stream's type. NaN causes a `ValueError`.
                Such a call does not count, and the writer continues.
        """
        sender = self._opened or self._sender()
        if sender.add(message):
            self._wait(sender.ready)

    def flush(self) -> None:
        """Waits until the messages that were appended so far are durable."""
        self._wait(self._sender().flush)

    def close(self) -> None:
        """Flushes, and closes the stream. It also succeeds if the stream is closed already."""
        self._sender().end(closes=True)
        self._wait(self._sender().close)

    def detach(self) -> None:
        """Flushes, and ends the writer. The stream remains open."""
        self._sender().end(closes=False)
        self.flush()

    def __enter__(self) -> Writer:
        self._sender()
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        sender = self._sender()
        sender.end(closes=error is None)
        if error is None:
            self._wait(sender.flush if sender.is_detached else sender.close)
        elif isinstance(error, Exception) and sender.may_store(sender.added):
            # A failure is logged, so that it does not hide the block's exception.
            call(sender.flush())

    async def __aenter__(self) -> AsyncWriter:
        self._link.caller_loop = asyncio.get_running_loop()
        return AsyncWriter(self._opened or await _in_background(self._open()))

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        await AsyncWriter(self._sender()).__aexit__(_, error, __)

    def __await__(self) -> Generator[Any, None, AsyncWriter]:
        return self.__aenter__().__await__()

    def _sender(self) -> Sender:
        return self._opened or call(self._open())

    async def _open(self) -> Sender:
        """Runs in the background loop, where the first calls of all threads and tasks meet."""
        async with self._opening:
            if not self._opened:
                try:
                    claim = await Claimant(self._link, self._settings).claim()
                except Failure as failure:
                    raise self._link.error(failure) from failure.__cause__
                sender = Sender(self._link, claim, self._settings)
                watch(sender)
                self._opened = sender
            return self._opened

    def _wait(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._sender().check()
        call(work())
        self._sender().check()


class AsyncWriter:
    """A `Writer` for asyncio. A call that you cancel only stops waiting: its message is queued."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender

    @property
    def count(self) -> int | None:
        """As `Writer.count`."""
        return self._sender.count

    async def append(self, message: Any) -> None:
        """As `Writer.append`."""
        if self._sender.add(message):
            await self._wait(self._sender.ready)

    async def flush(self) -> None:
        """As `Writer.flush`."""
        await self._wait(self._sender.flush)

    async def close(self) -> None:
        """As `Writer.close`."""
        self._sender.end(closes=True)
        await self._wait(self._sender.close)

    async def detach(self) -> None:
        """As `Writer.detach`."""
        self._sender.end(closes=False)
        await self.flush()

    async def __aenter__(self) -> AsyncWriter:
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        sender = self._sender
        sender.end(closes=error is None)
        if error is None:
            await self._wait(sender.flush if sender.is_detached else sender.close)
        elif isinstance(error, Exception) and sender.may_store(sender.added):
            await _in_background(sender.flush())

    async def _wait(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._sender.check()
        await _in_background(work())
        self._sender.check()


def _in_background(work: Coroutine[Any, Any, T]) -> Awaitable[T]:
    return asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, background()))
