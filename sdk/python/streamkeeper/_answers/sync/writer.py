"""A running answer for code without an event loop, and the writer for jobs."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from types import TracebackType
from typing import Any

from ..application import start_thread
from ..events import CONTENT_TYPE
from ..history import Change, as_stored
from ..hook import End, OnEnd
from ..keep import KeptAnswer, Question
from ..store.stream import Stream
from ..values import as_bytes
from ..writer import as_event, finish
from .loop import background, call


class Aborted(BaseException):
    """Leaves the code of a stopped answer. Like a cancellation, it passes `except Exception`."""


class SyncRun:
    """An answer that this process writes without an event loop."""

    def __init__(self, question: Question) -> None:
        self._question = question

    @property
    def stopped(self) -> bool:
        """Whether another client has stopped, replaced or deleted the answer."""
        return self._kept.stopped

    def sleep(self, seconds: float) -> None:
        """Waits like `time.sleep`, but leaves the job or generator as soon as the answer is
        stopped.
        """
        if seconds != 0:
            with suppress(asyncio.TimeoutError):
                call(asyncio.wait_for(self._aborted.wait(), seconds))
        if self._kept.is_aborted:
            raise Aborted

    def save(self, messages: Sequence[object]) -> None:
        """Makes these JSON values the history that `load` returns. Does nothing once the answer is
        replaced.
        """
        call(self._kept.save(as_stored(messages)))

    def update(self, change: Change) -> list[Any] | None:
        """`Run.update` without an event loop. `change` must not block."""
        return call(self._kept.update(change))

    async def _prepare(self) -> KeptAnswer:
        question = self._question
        self._hook = None
        options = question.stream.options
        if options.on_end and not inspect.iscoroutinefunction(options.on_end):
            self._hook = _HookThread(options.on_end)
            question = replace(
                question,
                stream=Stream(replace(options, on_end=self._hook.run), question.stream.url),
            )
        self._aborted = asyncio.Event()
        self._kept = KeptAnswer(question, self._aborted.set)
        return self._kept

    def _serve_hook(self) -> None:
        if hook := self._hook:
            start_thread(lambda: hook.serve(self._kept))


class _HookThread:
    """Runs `on_end` in a thread that the application has started: gevent's sockets work only
    there.
    """

    def __init__(self, hook: OnEnd) -> None:
        self._hook = hook
        self._end: asyncio.Future[End] = asyncio.get_running_loop().create_future()
        self._result: asyncio.Future[object] = asyncio.get_running_loop().create_future()

    async def run(self, end: End) -> None:
        self._end.set_result(end)
        if inspect.isawaitable(result := await self._result):
            await result

    def serve(self, kept: KeptAnswer) -> None:
        if end := call(self._next(kept)):
            try:
                background().call_soon_threadsafe(self._result.set_result, self._hook(end))
            except Exception as error:
                background().call_soon_threadsafe(self._result.set_exception, error)

    async def _next(self, kept: KeptAnswer) -> End | None:
        await asyncio.wait([self._end, kept.finished], return_when=asyncio.FIRST_COMPLETED)
        return self._end.result() if self._end.done() else None


class SyncWriter(SyncRun):
    """Writes an answer inside `with`, for code without an event loop. A thread sends the
    heartbeats.

    After a stop, the next `write`, `send` or `sleep` leaves the block, and the code after it
    continues. An exception ends the answer with an error event. If the answer cannot be stored, or
    `shutdown` interrupts it, the block raises `AnswerError`.
    """

    def __init__(self, question: Question, content_type: str = CONTENT_TYPE) -> None:
        super().__init__(question)
        self._content_type = content_type

    def __enter__(self) -> SyncWriter:
        call(call(self._prepare()).take(self._content_type))
        self._serve_hook()
        return self

    def write(self, text: str | bytes) -> None:
        """Adds a piece of an event stream, such as `"data: Hello\\n\\n"`. Waits while 1 MiB is not
        yet stored.
        """
        call(self._kept.write(as_bytes(text), may_block=False))
        self.sleep(0)

    def send(self, data: object) -> None:
        """Adds an event, or a line of NDJSON, with this value as JSON."""
        self.write(as_event(data, self._content_type))

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool:
        is_aborted = isinstance(error, Aborted) and self._kept.is_aborted
        call(finish(self._kept, None if is_aborted else error))
        return is_aborted
