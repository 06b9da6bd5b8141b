"""Calls the application's functions for a writer. They may block or log, so none of them runs in
the background loop.
"""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import Any

from ..._client.loop import application_loop, background, run_in
from ..._client.tasks import logger, spawn
from ..._client.threads import Serial, call_in_thread
from .._types import Status

_POLL_SECONDS = 0.1
"""Time after which a writer notices that the application's event loop has stopped."""

_MAX_BLOCKED_CALLS = 4
"""Calls of one function that may block at once. Each occupies a thread."""


class Functions:
    def __init__(self, patience: float, context: contextvars.Context) -> None:
        self.caller_loop: asyncio.AbstractEventLoop | None = None
        """The loop of `async with`, to which the application's async functions belong."""
        self._patience = patience
        """Seconds after which a call that blocks is repeated."""
        self._context = context
        self._calls: dict[int, dict[asyncio.Future[Any], float]] = {}
        """For the id of each function, the calls that have not returned, with their start."""
        self._notices = Serial()

    async def call(self, function: Callable[[], Any]) -> Any:
        """Calls `url` or `headers`. If an earlier call still blocks, its result counts, too."""
        if inspect.iscoroutinefunction(function):
            return await self._in_own_loop(_result_of(function))
        calls = self._calls.setdefault(id(function), {})
        now = time.monotonic()
        is_overdue = all(now - began >= self._patience for began in calls.values())
        if is_overdue and len(calls) < _MAX_BLOCKED_CALLS:
            context = self._context.copy()
            started = call_in_thread(lambda: context.run(function))
            calls[started] = now
            started.add_done_callback(calls.pop)
        done, _ = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        result = done.pop().result()
        return await self._in_own_loop(result) if inspect.isawaitable(result) else result

    def tell(self, on_status: Callable[[Status], object], status: Status) -> None:
        """Calls `on_status` without waiting for it."""
        if self.caller_loop and self.caller_loop.is_running():
            self._finish(_result_of(lambda: on_status(status)))
        else:
            self._notices.submit(lambda: self._tell_in_thread(on_status, status))

    def _tell_in_thread(self, on_status: Callable[[Status], object], status: Status) -> None:
        try:
            if inspect.isawaitable(result := self._context.copy().run(on_status, status)):
                background().call_soon_threadsafe(self._finish, result)
        except Exception as error:
            _log_failed_callback(error)

    def _finish(self, notice: Awaitable[object]) -> None:
        spawn(self._in_own_loop(notice), _log_failed_callback)

    async def _in_own_loop(self, work: Awaitable[Any]) -> Any:
        loop = self.caller_loop
        is_callers = bool(loop and loop.is_running())
        if not (loop and is_callers):
            loop = application_loop()
        done = self._context.run(spawn, run_in(loop, _awaited(work)), None)
        try:
            # A loop that stops tells nobody, and may never finish the function.
            while not done.done() and (loop.is_running() or not is_callers):
                await asyncio.wait([done], timeout=_POLL_SECONDS)
        finally:
            done.cancel()
        # The end of `asyncio.run` cancels the function, but must not cancel the writer.
        if done.cancelled() or not done.done():
            raise RuntimeError("its event loop has ended")
        return done.result()


async def _result_of(function: Callable[[], Any]) -> Any:
    result = function()
    return await result if inspect.isawaitable(result) else result


async def _awaited(work: Awaitable[Any]) -> Any:
    return await work


def _log_failed_callback(error: Exception) -> None:
    logger.error("on_status has failed: %r", error, exc_info=error)
