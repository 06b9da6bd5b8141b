"""Background tasks whose failure is never lost, and a way to wait for changes."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

T = TypeVar("T")

logger = logging.getLogger("streamkeeper")

_SWEEP_WAITERS = 64

_tasks: set[asyncio.Task[Any]] = set()
"""An event loop refers to its tasks only weakly."""

_pools: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[str, ThreadPoolExecutor]]
_pools = WeakKeyDictionary()


def _log(error: Exception) -> None:
    logger.error("a background task has failed: %s", error, exc_info=error)


def spawn(
    work: Coroutine[Any, Any, T], on_error: Callable[[Exception], object] | None = _log
) -> asyncio.Task[T]:
    """Starts a task. Its exception goes to `on_error`; with `None`, only to the code that awaits
    it.
    """

    def collect(task: asyncio.Task[T]) -> None:
        _tasks.discard(task)
        if not task.cancelled() and isinstance(error := task.exception(), Exception) and on_error:
            on_error(error)

    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(collect)
    return task


def run_in_pool(purpose: str, work: Callable[[], T]) -> asyncio.Future[T]:
    """Runs a blocking function in one of the threads for that purpose."""
    try:
        return _submit(purpose, work)
    except RuntimeError:
        # Pools take no work once the main thread has ended, but other threads may still write.
        return asyncio.ensure_future(_run_here(work))


async def _run_here(work: Callable[[], T]) -> T:
    return work()


def _submit(purpose: str, work: Callable[[], T]) -> asyncio.Future[T]:
    loop = asyncio.get_running_loop()
    monkey = sys.modules.get("gevent.monkey")
    if not (monkey and monkey.is_module_patched("threading")):
        return loop.run_in_executor(_thread_pool(purpose), work)
    # The thread is a greenlet in the loop's own thread. Python 3.13 therefore does not wake the
    # loop for its result, and cannot join it at exit unless it has ended.
    pool = ThreadPoolExecutor(1)
    done = pool.submit(work)
    pool.shutdown(wait=False)
    result = asyncio.wrap_future(done)
    done.add_done_callback(lambda _: loop.is_closed() or loop.call_soon_threadsafe(lambda: None))
    return result


def _thread_pool(purpose: str) -> ThreadPoolExecutor:
    """This event loop's threads for one purpose. The application may fill the default executor."""
    pools = _pools.setdefault(asyncio.get_running_loop(), {})
    if purpose not in pools:
        pools[purpose] = ThreadPoolExecutor(thread_name_prefix=f"streamkeeper-{purpose}")
    return pools[purpose]


class Change:
    """Wakes all tasks that wait for the next change of some state."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiters: list[asyncio.Future[None]] = []
        self._sweep_at = _SWEEP_WAITERS

    def wait(self) -> asyncio.Future[None]:
        """Completes at the next `notify`."""
        # Waits that time out would otherwise pile up during an outage.
        if len(self._waiters) >= self._sweep_at:
            self._waiters = [each for each in self._waiters if not each.done()]
            self._sweep_at = 2 * len(self._waiters) + _SWEEP_WAITERS
        waiter = self._loop.create_future()
        self._waiters.append(waiter)
        return waiter

    def notify(self) -> None:
        """Wakes the waiting tasks."""
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)
        self._waiters.clear()
