"""Tells an async `append`, which rarely waits, when the caller's event loop is due to run."""

from __future__ import annotations

import asyncio
import threading
import time

_BUSY_SECONDS = 0.02


class _Watch(threading.local):
    """One timer serves all writers of a thread. If it is late, the loop has not run."""

    loop: asyncio.AbstractEventLoop | None = None
    """The loop in which the timer waits."""
    due = 0.0

    def start(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.due = time.monotonic() + _BUSY_SECONDS

    def stop(self) -> None:
        self.loop = None


_watch = _Watch()


def is_loop_overdue() -> bool:
    """Whether the caller should let its event loop run now."""
    loop = asyncio.get_running_loop()
    if _watch.loop is not loop:
        _watch.start(loop)
        loop.call_later(_BUSY_SECONDS, _watch.stop)
        return False
    if time.monotonic() < _watch.due:
        return False
    _watch.start(loop)
    return True
