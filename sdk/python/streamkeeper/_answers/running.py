"""The answers that this process writes, in all its event loops, for a shutdown."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from .._client.exit import EXIT_SECONDS
from .._client.tasks import spawn
from .options import require_seconds

_POLL_SECONDS = 0.02


@dataclass(eq=False)
class _Work:
    loop: asyncio.AbstractEventLoop
    interrupt: Callable[[], Coroutine[Any, Any, None]]
    is_job: bool
    is_answer: bool

    def end(self) -> None:
        spawn(self.interrupt()).add_done_callback(lambda _: _running.discard(self))


_running: set[_Work] = set()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_running.clear)


def track(
    interrupt: Callable[[], Coroutine[Any, Any, None]],
    *,
    is_job: bool = False,
    is_answer: bool = True,
) -> Callable[[], None]:
    """Makes a shutdown wait until the result is called. `interrupt` must end the work in a limited
    time.
    """
    work = _Work(asyncio.get_running_loop(), interrupt, is_job, is_answer)
    _running.add(work)
    return lambda: _running.discard(work)


async def shutdown(timeout: float = EXIT_SECONDS) -> int:
    """Waits for the answers that this process writes. Ends those that take longer as `interrupted`,
    and counts them.

    New answers are still accepted meanwhile. Hooks run after the timeout, so allow for
    `end_timeout`.
    """
    require_seconds("timeout", timeout)
    return await _drain(timeout, lambda work: work.loop.is_running())


async def finish_requests(timeout: float) -> int:
    """The same for the requests of this event loop. Jobs are left to the application, which may
    want to cancel them.
    """
    loop = asyncio.get_running_loop()
    return await _drain(timeout, lambda work: work.loop is loop and not work.is_job)


async def _drain(timeout: float, counts: Callable[[_Work], bool]) -> int:
    deadline = time.monotonic() + timeout
    # The work may be in other threads, so there is no event to wait for.
    while (rest := set(filter(counts, _running.copy()))) and time.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)
    for work in rest:
        work.loop.call_soon_threadsafe(work.end)
    while any(map(counts, rest & _running.copy())):  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)
    return sum(work.is_answer for work in rest)
