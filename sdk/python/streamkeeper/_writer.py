"""A running answer, and writers for jobs outside a request."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import Future
from types import TracebackType
from typing import Any, Coroutine, Sequence, TypeVar

from . import _history
from ._events import encode
from ._interrupt import Interrupt
from ._recorder import Recorder, record
from ._stream import Stream

T = TypeVar("T")


class Run:
    """An answer that this process writes."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder

    @property
    def stopped(self) -> bool:
        """Whether another client has stopped, replaced or deleted the answer."""
        return self._recorder.stopped

    async def save(self, messages: Sequence[object]) -> None:
        """Makes these JSON values the history that `load` returns. Does nothing once the answer is replaced."""
        # A stop cancels the caller, and must not lose the question.
        await asyncio.shield(_history.save(self._recorder.stream, self._recorder.incarnation, messages))


class Writer(Run):
    """Writes an answer inside `async with`.

    A stop cancels the block, even while it waits for a model, and the code after the block continues.
    An exception ends the answer with an error event. If the answer cannot be stored, the block raises `AnswerError`.
    """

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._block = Interrupt()

    async def __aenter__(self) -> Writer:
        super().__init__(await record(self._stream, self._block.fire))
        self._block.__enter__()
        if self._recorder.is_aborted:
            asyncio.get_running_loop().call_soon(self._block.fire)
        return self

    async def write(self, text: str | bytes) -> None:
        """Adds a piece of an event stream, such as `"data: Hello\\n\\n"`. Waits while 1 MiB is not yet stored."""
        await self._recorder.write(_as_bytes(text))

    async def send(self, data: object) -> None:
        """Adds an event whose data is this value as JSON."""
        await self.write(_as_event(data))

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        is_aborted = self._block.__exit__(kind, error, trace)
        await _finish(self._recorder, None if is_aborted else error)
        return is_aborted


class _Aborted(BaseException):
    """Leaves the block of a `SyncWriter`. Like a cancellation, it passes `except Exception`."""


class SyncWriter:
    """Writes an answer inside `with`, for code without an event loop. A thread sends the heartbeats.

    After a stop, the next `write`, `send` or `sleep` leaves the block, and the code after it continues.
    An exception ends the answer with an error event. If the answer cannot be stored, the block raises `AnswerError`.
    """

    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._aborted = threading.Event()

    def __enter__(self) -> SyncWriter:
        started: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = Future()

        async def serve() -> None:
            done = asyncio.Event()
            started.set_result((asyncio.get_running_loop(), done))
            await done.wait()

        self._thread = threading.Thread(target=asyncio.run, args=(serve(),), name="streamkeeper", daemon=True)
        self._thread.start()
        self._loop, self._done = started.result()
        try:
            self._recorder = self._call(record(self._stream, self._aborted.set))
        except BaseException:
            self._end_thread()
            raise
        return self

    @property
    def stopped(self) -> bool:
        """Whether another client has stopped, replaced or deleted the answer."""
        return self._recorder.stopped

    def write(self, text: str | bytes) -> None:
        """Adds a piece of an event stream, such as `"data: Hello\\n\\n"`. Waits while 1 MiB is not yet stored."""
        self._call(self._recorder.write(_as_bytes(text)))
        self.sleep(0)

    def send(self, data: object) -> None:
        """Adds an event whose data is this value as JSON."""
        self.write(_as_event(data))

    def sleep(self, seconds: float) -> None:
        """Waits like `time.sleep`, but leaves the block as soon as the answer is stopped."""
        if self._aborted.wait(seconds):
            raise _Aborted

    def save(self, messages: Sequence[object]) -> None:
        """Makes these JSON values the history that `load` returns. Does nothing once the answer is replaced."""
        saving = Run(self._recorder).save(messages)
        if self._thread.is_alive():
            self._call(saving)
        else:
            asyncio.run(saving)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        is_aborted = isinstance(error, _Aborted) and self._aborted.is_set()
        try:
            self._call(_finish(self._recorder, None if is_aborted else error))
        finally:
            self._end_thread()
        return is_aborted

    def _call(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def _end_thread(self) -> None:
        self._loop.call_soon_threadsafe(self._done.set)
        self._thread.join()


async def _finish(recorder: Recorder, error: BaseException | None) -> None:
    """Ends an answer after its block has ended, with this exception or normally."""
    try:
        if error is None or isinstance(error, Exception):
            await recorder.close("failed" if error else None)
    finally:
        await recorder.interrupt()
    if recorder.error and error is None:
        raise recorder.error


def _as_bytes(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text


def _as_event(data: object) -> bytes:
    return b"data: " + encode(data) + b"\n\n"
