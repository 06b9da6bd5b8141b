"""The time limits of a writer's calls."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext
from typing import Any, TypeVar, overload

from .sender import Sender
from .unconfirmed import CUT_OFF, exit_limit, is_exiting

T = TypeVar("T")

_TOO_LATE = "the server has not answered within `timeout`"


def deadline_of(timeout: float | None) -> float | None:
    if timeout is None:
        return None
    if math.isnan(timeout):
        raise ValueError("`timeout` must be a number of seconds")
    return time.monotonic() + timeout


@overload
def within(deadline: float | None, work: Callable[[], Awaitable[T]]) -> Coroutine[Any, Any, T]: ...


@overload
def within(
    deadline: float | None, work: Callable[[], Awaitable[None]], sender: Sender
) -> Coroutine[Any, Any, None]: ...


def within(
    deadline: float | None, work: Callable[[], Awaitable[Any]], sender: Sender | None = None
) -> Coroutine[Any, Any, Any]:
    """Call it in the application's thread, because an exit handler always has a limit. That limit
    ends the `sender`, in whose loop the result must then run.
    """
    has_exit_limit = is_exiting()

    async def wait() -> Any:
        if deadline is None and not has_exit_limit:
            return await work()
        own = asyncio.timeout(None if deadline is None else deadline - time.monotonic())
        try:
            async with exit_limit() if has_exit_limit else nullcontext(), own:
                return await work()
        except TimeoutError:
            if sender and not own.expired():
                return sender.give_up(CUT_OFF)
            raise TimeoutError(_TOO_LATE if own.expired() else CUT_OFF) from None

    return wait()
