"""Tasks for which `shutdown` waits."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from ..._answers.running import track
from ..._client.tasks import spawn

T = TypeVar("T")

FAREWELL_SECONDS = 4.0
"""Time for the end record after the deadline of a shutdown, and for the cleanup of a cancelled
function.
"""


def tracked(
    work: Coroutine[Any, Any, T],
    on_error: Callable[[Exception], object] | None = None,
    *,
    is_job: bool = False,
) -> asyncio.Task[T]:
    """Starts a task for which `shutdown` waits."""
    task = spawn(work, on_error)

    async def interrupt() -> None:
        await asyncio.wait([task], timeout=FAREWELL_SECONDS)
        task.cancel()

    untrack = track(interrupt, is_job=is_job, is_answer=False)
    task.add_done_callback(lambda _: untrack())
    return task
