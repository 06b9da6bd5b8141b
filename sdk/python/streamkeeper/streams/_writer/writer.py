"""The public function and its two kinds of writer."""

from __future__ import annotations

import asyncio
import math
import re
import ssl
import time
from collections.abc import Awaitable, Callable, Coroutine, Generator, Mapping
from contextlib import nullcontext, suppress
from typing import Any, TypeVar

from ..._client.exit import is_exit_handler
from ..._client.failure import Failure
from ..._client.loop import background, call, can_wait, run_in, running_loop, waiting, wakeable
from .._types import Status
from .claim import Claim, Claimant, Settings
from .link import Link
from .pace import is_loop_overdue
from .sender import Sender
from .unconfirmed import CUT_OFF, exit_limit, watch

T = TypeVar("T")

_Wait = Callable[[], Coroutine[Any, Any, None]]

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
    close: bool = True,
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
        close: Whether the end of a `with` block closes the stream. With `False` it detaches, so
            that other writers can continue.
        headers: The headers of each request, or a function that returns them. A plain function
            runs in another thread; an async one in the loop of `async with`. Writers with equal
            headers share requests. For a shared request, the result of a function is reused for up
            to a second.
        on_status: Called when the writer has connected, and whenever it fails for a new reason. It
            runs in the loop of `async with`, or else in another thread, and should not block.
            By default, failures are warnings of the logger `streamkeeper`.
        request_timeout: Seconds of silence after which a request is repeated.
        tls: The settings for HTTPS, such as your own authority or a client certificate.
        trust_env: Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.

    Raises:
        ValueError: If an argument is invalid. A wrong type causes a `TypeError`.
    """
    link, settings = prepare(
        url,
        name=name,
        replay=replay,
        content_type=content_type,
        ttl=ttl,
        close=close,
        headers=headers,
        on_status=on_status,
        request_timeout=request_timeout,
        tls=tls,
        trust_env=trust_env,
    )
    return Writer(link, settings)._open_unless_async()


def prepare(
    url: Any,
    *,
    name: str | None,
    close: bool,
    replay: bool = False,
    content_type: str = "application/json",
    ttl: int | None = None,
    headers: Any = None,
    on_status: Callable[[Status], object] | None = None,
    request_timeout: float = 30.0,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> tuple[Link, Settings]:
    """Checks the arguments of `open_writer`."""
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
    return link, Settings(name, replay, content_type, ttl, close)


class Writer:
    """Appends to one stream. Its first `StreamError` is final: every later call raises it, and the
    stream contains the messages up to some point, without a gap.

    A background thread sends the messages. Threads may share a writer. In the child of a fork, a
    writer without a name continues with an empty queue and a `count` of 0; one with a name fails.

    At an orderly end of the program, the queue and the calls of exit handlers have 25 s together.
    If messages remain, the logger `streamkeeper` reports their number, and the exit status is 1,
    except after Ctrl-C. Neither happens once a call has raised the writer's error, even in a thread
    or future where nobody catches it.

    A signal that kills the process loses the queue. Only a child of `multiprocessing` first stores
    it at SIGTERM, for up to 15 s. Its code runs on meanwhile, but can neither append nor close.

    The end of a `with` block calls `close`, unless you have called `detach` or passed
    `close=False`. An exception calls `detach`. After `KeyboardInterrupt`, `SystemExit`, a
    cancellation or this writer's `TimeoutError`, the block does not wait for the messages, which
    continue to travel.

    Each method takes a `timeout` in seconds, after which it raises `TimeoutError`. That ends only
    the wait, not the writer.
    """

    def __init__(self, link: Link, settings: Settings) -> None:
        self._link = link
        self._settings = settings
        self._opened: Sender | None = None
        self._opening = asyncio.Lock()
        self._limits = _Limits()

    @property
    def count(self) -> int | None:
        """The number of `append` calls that this `name` has stored, including those of earlier
        writers. Without a name, only this writer's calls count. It is `None` if the server is not
        Streamkeeper, or if another client has written with this name.
        """
        return self._sender().count

    def append(self, message: Any, *, timeout: float | None = None) -> None:
        """Queues a message, and then waits while more than 4 MiB are not stored. A JSON stream
        takes any JSON value of up to 126 levels, and a list is one message. Other streams take
        `str` or `bytes`.

        Raises:
            TypeError: If the message does not fit the stream's type. NaN causes a `ValueError`.
                Such a call does not count, and the writer continues.
            TimeoutError: If the queue has no room within `timeout`. With a limit, the call waits
                before it queues, so this message is not queued and does not count.
        """
        if timeout is None:
            sender = self._sender()
            if sender.add(sender.encode(message)) and can_wait():
                self._wait(sender.ready, None)
            return
        deadline = _deadline(timeout)
        sender = self._sender(deadline)
        data = sender.encode(message)
        if sender.is_full and can_wait():
            sender.check_open()
            self._wait(sender.ready, deadline)
        sender.add(data)

    def flush(self, *, timeout: float | None = None) -> str:
        """Waits until the messages that were appended so far are durable. Returns an offset after
        them, at which a reader can continue. Later messages, also of other writers, may precede it.
        """
        deadline = _deadline(timeout)
        sender = self._sender(deadline)
        if _needs_task(deadline):
            self._wait(sender.flush, deadline)
            return sender.offset
        sender.check()
        wake = None
        try:
            with waiting() as wake:
                sender.after_flush(wake)
        finally:
            if wake is not None:
                sender.flushes.end(wake)
        sender.check()
        return sender.offset

    def close(self, *, timeout: float | None = None) -> None:
        """Flushes, and closes the stream. It also succeeds if the stream is closed already. After a
        `TimeoutError`, both continue in the background.
        """
        deadline = _deadline(timeout)
        sender = self._sender(deadline)
        sender.end(closes=True)
        sender.check_closable()
        self._wait(sender.finish, deadline)

    def detach(self, *, timeout: float | None = None) -> None:
        """Flushes, and ends the writer. The stream remains open."""
        deadline = _deadline(timeout)
        sender = self._sender(deadline)
        sender.end(closes=False)
        self._wait(sender.flush, deadline)

    def __enter__(self) -> Writer:
        self._sender()
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        sender = self._sender()
        if not self._end_block(sender, error):
            return
        if error is None:
            self._wait(sender.finish, None)
        else:
            # A failure is logged, so that it does not hide the block's exception.
            with suppress(TimeoutError):
                call(self._limits.within(None, sender.flush))

    async def __aenter__(self) -> AsyncWriter:
        if self._opened:
            _adopt(self._opened)
        self._link.functions.caller_loop = asyncio.get_running_loop()
        sender = self._opened or await run_in(background(), self._limits.within(None, self._open))
        return AsyncWriter(self, sender)

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        await AsyncWriter(self, self._sender()).__aexit__(_, error, __)

    def __await__(self) -> Generator[Any, None, AsyncWriter]:
        return self.__aenter__().__await__()

    def _open_unless_async(self) -> Writer:
        if not running_loop():
            self._sender()
        return self

    def _sender(self, deadline: float | None = None) -> Sender:
        sender = self._opened or call(self._limits.within(deadline, self._open))
        return _adopt(sender) if sender.is_inherited else sender

    async def _open(self) -> Sender:
        """Runs in the background loop, where the first calls of all threads and tasks meet."""
        async with self._opening:
            if not self._opened:
                try:
                    claim = await self._claim()
                except Failure as failure:
                    raise self._link.error(failure) from failure.__cause__
                sender = Sender(self._link, claim, self._settings)
                watch(sender)
                self._opened = sender
            return self._opened

    async def _claim(self) -> Claim:
        return await Claimant(self._link, self._settings).claim()

    def _wait(self, work: _Wait, deadline: float | None) -> None:
        sender = self._sender()
        if _must_wait(sender):
            call(self._limits.within(deadline, work))
        sender.check()

    def _end_block(self, sender: Sender, error: BaseException | None) -> bool:
        """Ends the writer after a `with` block. Returns whether the block waits for it."""
        is_first = sender.end(closes=self._settings.close and error is None)
        if self._limits.was_reached and (isinstance(error, TimeoutError) or not is_first):
            return False
        return error is None or (isinstance(error, Exception) and sender.may_store and can_wait())


class AsyncWriter:
    """A `Writer` for asyncio. A call that you cancel only stops waiting. The message of a cancelled
    `append` is queued, unless the call has a `timeout`.
    """

    def __init__(self, writer: Writer, sender: Sender) -> None:
        self._writer = writer
        self._opened = sender
        self._limits = writer._limits
        self._line: tuple[asyncio.AbstractEventLoop, asyncio.Lock] | None = None

    @property
    def count(self) -> int | None:
        """As `Writer.count`."""
        return self._sender().count

    async def append(self, message: Any, *, timeout: float | None = None) -> None:
        """As `Writer.append`. It lets the event loop run if that has not run for 20 ms."""
        sender = self._sender()
        data = sender.encode(message)
        if timeout is not None:
            await self._wait_for_room(sender, _deadline(timeout))
            sender.add(data)
        elif sender.add(data):
            async with self._turn():
                await self._ready(sender)
        elif is_loop_overdue():
            await asyncio.sleep(0)

    async def flush(self, *, timeout: float | None = None) -> str:
        """As `Writer.flush`."""
        sender = self._sender()
        deadline = _deadline(timeout)
        if _needs_task(deadline):
            await self._wait(sender.flush, deadline)
            return sender.offset
        sender.check()
        is_stored, wake = wakeable()
        try:
            sender.after_flush(wake)
            await is_stored
        finally:
            sender.flushes.end(wake)
        sender.check()
        return sender.offset

    async def close(self, *, timeout: float | None = None) -> None:
        """As `Writer.close`."""
        deadline = _deadline(timeout)
        sender = self._sender()
        sender.end(closes=True)
        sender.check_closable()
        await self._wait(sender.finish, deadline)

    async def detach(self, *, timeout: float | None = None) -> None:
        """As `Writer.detach`."""
        deadline = _deadline(timeout)
        sender = self._sender()
        sender.end(closes=False)
        await self._wait(sender.flush, deadline)

    async def __aenter__(self) -> AsyncWriter:
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        sender = self._sender()
        if not self._writer._end_block(sender, error):
            return
        if error is None:
            await self._wait(sender.finish, None)
        else:
            with suppress(TimeoutError):
                await run_in(background(), self._limits.within(None, sender.flush))

    def _sender(self) -> Sender:
        sender = self._opened
        return _adopt(sender) if sender.is_inherited else sender

    def _turn(self) -> asyncio.Lock:
        """Appends wait for room in a line, so that a stored batch wakes only the first one."""
        loop = asyncio.get_running_loop()
        if not self._line or self._line[0] is not loop:
            self._line = (loop, asyncio.Lock())
        return self._line[1]

    async def _wait_for_room(self, sender: Sender, deadline: float | None) -> None:
        async def in_turn() -> None:
            async with self._turn():
                if is_loop_overdue():
                    await asyncio.sleep(0)
                await self._ready(sender)

        sender.check_open()
        try:
            await self._limits.within(deadline, in_turn)
        except TimeoutError:
            if sender.is_full:
                raise

    async def _ready(self, sender: Sender) -> None:
        if sender.is_full:
            await self._wait(sender.ready, None)
        sender.check()

    async def _wait(self, work: _Wait, deadline: float | None) -> None:
        sender = self._sender()
        sender.check()
        await run_in(background(), self._limits.within(deadline, work))
        sender.check()


class _Limits:
    """Applies the time limits of one writer's calls."""

    def __init__(self) -> None:
        self.was_reached = False

    def within(
        self, deadline: float | None, work: Callable[[], Awaitable[T]]
    ) -> Coroutine[Any, Any, T]:
        """Call it in the application's thread, because an exit handler always has a limit."""
        return self._within(deadline, work, is_exit_handler())

    async def _within(
        self, deadline: float | None, work: Callable[[], Awaitable[T]], is_exiting: bool
    ) -> T:
        if deadline is None and not is_exiting:
            return await work()
        own = asyncio.timeout(None if deadline is None else deadline - time.monotonic())
        try:
            async with exit_limit() if is_exiting else nullcontext(), own:
                return await work()
        except TimeoutError:
            self.was_reached = True
            too_late = "the writer's server has not answered within `timeout`"
            raise TimeoutError(too_late if own.expired() else CUT_OFF) from None


def _needs_task(deadline: float | None) -> bool:
    """Whether a wait has a time limit, or may be impossible."""
    return deadline is not None or is_exit_handler() or not can_wait()


def _must_wait(sender: Sender) -> bool:
    """Raises the writer's error, or another one if the wait would never end."""
    sender.check()
    if can_wait():
        return True
    if sender.is_settled:
        return False
    raise RuntimeError("a writer cannot wait in `__del__`: end it earlier, as in a `with` block")


def _deadline(timeout: float | None) -> float | None:
    if timeout is None:
        return None
    if math.isnan(timeout):
        raise ValueError("`timeout` must be a number of seconds")
    return time.monotonic() + timeout


def _adopt(sender: Sender) -> Sender:
    """Opens a writer again if this is its first use in the child of a fork."""

    async def reopen() -> None:
        watch(sender)
        await sender.reopen()

    if sender.is_inherited:
        call(reopen())
    return sender
