"""A block of asynchronous code that another task can end early."""

from __future__ import annotations

import asyncio
from types import TracebackType


class Interrupt:
    """Works like `asyncio.timeout`, but fires on demand, and the code after the block continues
    normally.
    """

    def __init__(self) -> None:
        self._task: asyncio.Task[object] | None = None
        self._has_fired = False
        self._cancelling = 0

    def __enter__(self) -> None:
        self._task = asyncio.current_task()
        self._has_fired = False
        if self._task:
            self._cancelling = self._task.cancelling()

    def fire(self) -> None:
        """Cancels the block, if a task is inside."""
        if self._task and not self._has_fired:
            self._has_fired = True
            self._task.cancel()

    def __exit__(
        self, kind: type[BaseException] | None, error: object, trace: TracebackType | None
    ) -> bool:
        task = self._task
        self._task = None
        if not task or not self._has_fired:
            return False
        if task.uncancel() > self._cancelling:
            return False
        return isinstance(error, asyncio.CancelledError)
