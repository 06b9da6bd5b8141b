"""The two kinds of writer."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from functools import partial
from typing import Any

from ..._client.failure import Failure
from ..._client.loop import background, call, can_wait, run_in, running_loop, waiting, wakeable
from ..._client.tasks import spawn
from .._errors import StreamError
from .appends import current_appends
from .block import BlockEnd
from .claim import Claim, Claimant, Settings
from .limits import deadline_of, within
from .link import Link
from .pace import is_loop_overdue
from .sender import Sender
from .unconfirmed import is_exiting, watch

_Wait = Callable[[], Coroutine[Any, Any, None]]

_CANNOT_WAIT = "a writer cannot wait in `__del__`: end it earlier, as in a `with` block"

_OPENING_SECONDS = 1.0
"""The time after a first `append` in which calls wait for the opening despite a `timeout`."""


class Writer:
    """Appends to one stream. Its first `StreamError` is final: every later call raises it, and the
    stream contains the messages up to some point, without a gap.

    `append` returns once its message is stored. Inside the writer's `with` block it only queues,
    which is much faster for a loop, and the end of the block waits for the queue.

    That end calls `close`, unless you have called `detach` or passed `close=False`. An exception
    calls `detach`. After `KeyboardInterrupt`, `SystemExit`, a cancellation or this writer's
    `TimeoutError`, the block waits at most 25 s, or until a further Ctrl-C. It then drops the
    queue, and the logger `streamkeeper` reports the number of unconfirmed messages. If there are
    any, `sys.exit(0)` becomes the writer's error.

    A background thread sends the messages. Threads may share a writer, and their calls share
    requests. The child of a fork is outside its parent's block. There, a writer without a name
    continues with a `count` of 0; one with a name fails.

    A method's `timeout` is in seconds. It ends only the wait, not the writer. During an outage, the
    calls of all exit handlers wait 25 s in total, and then end their writers.
    """

    def __init__(self, link: Link, settings: Settings) -> None:
        self._link = link
        self._settings = settings
        self._opened: Sender | None = None
        self._opening = asyncio.Lock()
        self._lasting_open: asyncio.Task[Sender] | None = None
        self._patient_until: float | None = None
        self._claiming: asyncio.Task[Claim] | None = None
        self._abort_reason: str | None = None
        self._has_timed_out = False

    @property
    def count(self) -> int | None:
        """The number of `append` calls that this `name` has stored, including those of earlier
        writers. Without a name, only this writer's calls count. It is `None` if the server is not
        Streamkeeper, or if another client has written with this name.
        """
        return self._sender().count

    def append(self, message: Any, *, timeout: float | None = None) -> None:
        """Stores a message. Inside the writer's `with` block, it queues the message, and waits only
        while more than 4 MiB are not stored. A JSON stream takes any JSON value of up to 126
        levels, and a list is one message. Other streams take `str` or `bytes`.

        After `timeout`, the call returns with its message still queued, so `timeout=0` never
        blocks. A handler of `atexit` waits up to 25 s for such messages, and logs a loss. An end
        without exit handlers, as by a signal or `os._exit`, loses them. Exit handlers themselves
        wait for storage despite a `timeout`.

        In a worker's handler, the batch waits for this message, unless `timeout` is 0.

        Raises:
            TypeError: If the message does not fit the stream's type. NaN causes a `ValueError`.
                Such a call does not count, and the writer continues.
            TimeoutError: If the queue has no room within `timeout`, or the writer is not open by
                then. This message is then not queued, and does not count. A writer from inside an
                event loop opens at its first call, which may take a second despite a `timeout`.
        """
        deadline = None if timeout is None else deadline_of(timeout)
        sender = self._opened
        if sender is None or sender.is_inherited:
            if sender is None and deadline is not None:
                self._patient_until = self._patient_until or time.monotonic() + _OPENING_SECONDS
                call(within(max(deadline, self._patient_until), self._open_despite_timeout))
            sender = self._sender(deadline)
        data = sender.encode(message)
        if timeout is not None and sender.is_full and can_wait():
            sender.check_open()
            self._wait(sender.ready, deadline)
        position = self._add(sender, data, timeout)
        if sender.has_queue:
            if timeout is None and sender.is_full and can_wait():
                self._wait(sender.ready, None)
        elif _awaits_storage(timeout) and can_wait():
            self._wait_until_stored(sender, position, None if is_exiting() else deadline)
            sender.check_stored(position)

    def flush(self, *, timeout: float | None = None) -> str:
        """Waits until the messages that were appended so far are durable. Returns an offset after
        them, at which a reader can continue. Later messages, also of other writers, may precede it.

        Raises:
            TimeoutError: After `timeout`, as do `close` and `detach`.
        """
        deadline = deadline_of(timeout)
        sender = self._sender(deadline)
        if deadline is None and can_wait():
            self._wait_until_stored(sender, sender.position, None)
            sender.check()
        else:
            self._wait(partial(sender.reach, sender.position), deadline)
        return sender.offset

    def close(self, *, timeout: float | None = None) -> None:
        """Flushes, and closes the stream. It also succeeds if the stream is closed already. After a
        `TimeoutError`, both continue in the background.
        """
        deadline = deadline_of(timeout)
        sender = self._sender(deadline)
        sender.end(closes=True)
        sender.check_closable()
        self._wait(sender.finish, deadline)

    def detach(self, *, timeout: float | None = None) -> None:
        """Flushes, and ends the writer. The stream remains open."""
        deadline = deadline_of(timeout)
        sender = self._sender(deadline)
        sender.end(closes=False)
        self._wait(partial(sender.reach, sender.position), deadline)

    def abort(self) -> None:
        """Discards the queue and ends the writer, without waiting or logging. A request that is on
        its way may still be stored. Other calls raise the `StreamError` `closed`, and the end of
        the `with` block does nothing.
        """
        self._abort("this writer was aborted")

    def __enter__(self) -> Writer:
        self._sender().has_queue = True
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if not (sender := self._sender_of_block()):
            return
        end = BlockEnd(sender, error, self._settings.close, self._has_timed_out)
        while not sender.is_settled and can_wait():
            try:
                call(within(None, sender.finish, sender))
            except BaseException as interruption:
                end.interrupt(interruption)
        if error is None and not (sender.is_settled or can_wait()):
            raise RuntimeError(_CANNOT_WAIT)
        end.conclude()

    async def __aenter__(self) -> AsyncWriter:
        return await (await self).__aenter__()

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        if not (sender := self._sender_of_block()):
            return
        end = BlockEnd(sender, error, self._settings.close, self._has_timed_out)
        while not sender.is_settled and can_wait():
            try:
                await run_in(background(), within(None, sender.finish, sender))
            except asyncio.CancelledError as cancellation:
                # AnyIO cancels every wait. The messages keep the rest of their time.
                if end.is_limited:
                    raise
                end.interrupt(cancellation)
        end.conclude()

    def __await__(self) -> Generator[Any, None, AsyncWriter]:
        return self._open_async().__await__()

    async def _open_async(self) -> AsyncWriter:
        if self._opened:
            _adopt(self._opened)
        self._link.functions.caller_loop = asyncio.get_running_loop()
        sender = self._opened or await run_in(background(), within(None, self._open))
        return AsyncWriter(self, sender)

    def _open_unless_async(self) -> Writer:
        if not running_loop():
            self._sender()
        return self

    def _sender(self, deadline: float | None = None) -> Sender:
        sender = self._opened or call(within(deadline, self._open))
        return _adopt(sender) if sender.is_inherited else sender

    def _add(self, sender: Sender, data: bytes, timeout: float | None) -> int:
        appends = current_appends.get()
        if appends is None or (timeout is not None and timeout <= 0):
            return sender.add(data)
        try:
            position = sender.add(data)
        except StreamError:
            # The batch fails with its writer, whether that has failed before this call or after.
            if sender.has_failed:
                appends.note(sender, math.inf)
            raise
        appends.note(sender, position)
        return position

    def _sender_of_block(self) -> Sender | None:
        """`None` in the child of a fork, which must not end its parent's block."""
        return self._opened if self._opened and self._opened.has_queue else None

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
                # In this order, either `_abort` sees the sender, or the test sees the reason.
                if self._abort_reason:
                    sender.abort(self._abort_reason)
            return self._opened

    async def _open_despite_timeout(self) -> Sender:
        """Otherwise calls with `timeout=0` would each cancel the opening."""
        self._lasting_open = self._lasting_open or spawn(self._open(), None)
        return await asyncio.shield(self._lasting_open)

    async def _claim(self) -> Claim:
        if not self._abort_reason:
            claiming = self._claiming = spawn(Claimant(self._link, self._settings).claim(), None)
            try:
                await asyncio.wait([claiming])
            finally:
                claiming.cancel()
        if self._abort_reason:
            raise Failure("closed", self._abort_reason)
        return claiming.result()

    def _abort(self, reason: str) -> None:
        self._abort_reason = self._abort_reason or reason
        if self._opened:
            self._opened.abort(reason)
        else:
            background().call_soon_threadsafe(lambda: self._claiming and self._claiming.cancel())

    def _wait(self, work: _Wait, deadline: float | None) -> None:
        """Raises the writer's error, or a `TimeoutError`."""
        sender = self._sender()
        sender.check()
        if not can_wait() and not sender.is_settled:
            raise RuntimeError(_CANNOT_WAIT)
        try:
            if not sender.is_settled:
                call(within(deadline, work, sender))
        except TimeoutError:
            self._has_timed_out = True
            raise
        sender.check()

    def _wait_until_stored(self, sender: Sender, position: int, deadline: float | None) -> None:
        """Also returns at the deadline, and after a failure."""
        if sender.has_stored(position) or sender.is_settled:
            return
        if deadline is not None or is_exiting():
            with suppress(TimeoutError):
                call(within(deadline, partial(sender.reach, position), sender))
            return
        wake = None
        try:
            with waiting() as wake:
                sender.call_at(position, wake)
        finally:
            if wake is not None:
                sender.flushes.end(wake)


class AsyncWriter:
    """A `Writer` for asyncio. A call that you cancel only stops waiting. The message of a cancelled
    `append` is queued, unless the call has a `timeout` and was still waiting for room.
    """

    def __init__(self, writer: Writer, sender: Sender) -> None:
        self._writer = writer
        self._opened = sender
        self._line: tuple[asyncio.AbstractEventLoop, asyncio.Lock] | None = None

    @property
    def count(self) -> int | None:
        """As `Writer.count`."""
        return self._writer.count

    async def append(self, message: Any, *, timeout: float | None = None) -> None:
        """As `Writer.append`. It lets the event loop run if that has not run for 20 ms."""
        sender = self._opened
        if sender.is_inherited:
            _adopt(sender)
        data = sender.encode(message)
        deadline = None
        if timeout is not None:
            deadline = deadline_of(timeout)
            await self._wait_for_room(sender, deadline)
        position = self._writer._add(sender, data, timeout)
        if not sender.has_queue and _awaits_storage(timeout) and not sender.has_stored(position):
            await self._wait_until_stored(sender, position, None if is_exiting() else deadline)
            sender.check_stored(position)
        elif timeout is None and sender.is_full:
            async with self._turn():
                await self._ready(sender)
        elif timeout is None and is_loop_overdue():
            await asyncio.sleep(0)

    async def flush(self, *, timeout: float | None = None) -> str:
        """As `Writer.flush`."""
        sender = self._sender()
        if timeout is None:
            sender.check()
            await self._wait_until_stored(sender, sender.position, None)
            sender.check()
        else:
            await self._wait(partial(sender.reach, sender.position), deadline_of(timeout))
        return sender.offset

    async def close(self, *, timeout: float | None = None) -> None:
        """As `Writer.close`."""
        deadline = deadline_of(timeout)
        sender = self._sender()
        sender.end(closes=True)
        sender.check_closable()
        await self._wait(sender.finish, deadline)

    async def detach(self, *, timeout: float | None = None) -> None:
        """As `Writer.detach`."""
        deadline = deadline_of(timeout)
        sender = self._sender()
        sender.end(closes=False)
        await self._wait(partial(sender.reach, sender.position), deadline)

    def abort(self) -> None:
        """As `Writer.abort`. It does not wait, so it is not `async`."""
        self._writer.abort()

    async def __aenter__(self) -> AsyncWriter:
        self._sender().has_queue = True
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        await self._writer.__aexit__(_, error, __)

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
            await within(deadline, in_turn)
        except TimeoutError:
            if sender.is_full:
                self._writer._has_timed_out = True
                raise

    async def _ready(self, sender: Sender) -> None:
        if sender.is_full:
            await self._wait(sender.ready, None)
        sender.check()

    async def _wait(self, work: _Wait, deadline: float | None) -> None:
        sender = self._sender()
        sender.check()
        try:
            if not sender.is_settled:
                await run_in(background(), within(deadline, work, sender))
        except (TimeoutError, asyncio.CancelledError):
            # `asyncio.timeout` turns the cancellation into a `TimeoutError`.
            self._writer._has_timed_out = True
            raise
        sender.check()

    async def _wait_until_stored(
        self, sender: Sender, position: int, deadline: float | None
    ) -> None:
        if deadline is not None or is_exiting():
            with suppress(TimeoutError):
                reach = partial(sender.reach, position)
                await run_in(background(), within(deadline, reach, sender))
            return
        is_stored, wake = wakeable()
        try:
            sender.call_at(position, wake)
            await is_stored
        except asyncio.CancelledError:
            self._writer._has_timed_out = True
            raise
        finally:
            sender.flushes.end(wake)


def _awaits_storage(timeout: float | None) -> bool:
    """For an `append` outside a block."""
    return timeout is None or timeout > 0 or is_exiting()


def _adopt(sender: Sender) -> Sender:
    """Opens a writer again if this is its first use in the child of a fork."""

    async def reopen() -> None:
        watch(sender)
        await sender.reopen()

    if sender.is_inherited:
        call(reopen())
    return sender
