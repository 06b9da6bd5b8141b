"""Runs a worker for a plain function. The worker itself runs in the background, so it extends its
lease while the function blocks. The caller's thread, and further ones for a higher concurrency,
fetch its batches.
"""

from __future__ import annotations

import asyncio
import inspect
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import NoReturn

from ..._client.loop import call
from .run import Run
from .subscription import SubscriptionClient
from .values import Settings, WorkBatch


@dataclass
class _Job:
    stream: str
    batch: WorkBatch
    outcome: asyncio.Future[Exception | None]
    is_taken: bool = False


class _Handoff:
    """Passes batches from the event loop to numbered threads. All methods run in that loop."""

    def __init__(self, client: SubscriptionClient, settings: Settings) -> None:
        self._jobs: asyncio.Queue[_Job | None] = asyncio.Queue()
        self._taken: dict[int, _Job] = {}
        self._is_stopped = False
        own = replace(settings, is_stopped=lambda: self._is_stopped or settings.is_stopped())
        self._run = asyncio.ensure_future(Run(client, self._handle, own).until_stopped())
        self._run.add_done_callback(lambda _: self._jobs.put_nowait(None))

    @classmethod
    async def start(cls, client: SubscriptionClient, settings: Settings) -> _Handoff:
        return cls(client, settings)

    async def _handle(self, stream: str, batch: WorkBatch) -> None:
        job = _Job(stream, batch, asyncio.get_running_loop().create_future())
        self._jobs.put_nowait(job)
        while not job.outcome.done():
            try:
                await asyncio.wait([job.outcome])
            except asyncio.CancelledError:
                # Nothing can cancel a thread, so the worker waits for its outcome.
                if not job.is_taken:
                    job.outcome.cancel()
        if error := job.outcome.result():
            raise error

    async def exchange(self, thread: int, error: Exception | None) -> _Job | None:
        """Takes the outcome of a thread's job, and returns its next one. `None` at the end."""
        if thread in self._taken:
            self._taken.pop(thread).outcome.set_result(error)
        while job := await self._jobs.get():
            if not job.outcome.done():
                job.is_taken = True
                self._taken[thread] = job
                return job
        self._jobs.put_nowait(None)
        return None

    async def leave(self, thread: int) -> None:
        """Stops the worker. If the thread was interrupted, its job remains undone."""
        self._is_stopped = True
        if thread in self._taken:
            self._taken.pop(thread).outcome.cancel()

    async def join(self) -> None:
        await self._run


def run_blocking(
    client: SubscriptionClient, handler: Callable[[str, WorkBatch], object], settings: Settings
) -> None:
    pool = ThreadPoolExecutor(settings.concurrency, "streamkeeper-work")
    with _ending_at_signals() as endings, pool:
        own = replace(settings, is_stopped=lambda: bool(endings) or settings.is_stopped())
        handoff = call(_Handoff.start(client, own))
        try:
            others = [
                pool.submit(_serve, handoff, handler, thread)
                for thread in range(1, settings.concurrency)
            ]
            _serve(handoff, handler, 0)
        finally:
            call(handoff.leave(0))
            call(handoff.join())
        for other in others:
            other.result()


def _serve(handoff: _Handoff, handler: Callable[[str, WorkBatch], object], thread: int) -> None:
    error = None
    try:
        while job := call(handoff.exchange(thread, error)):
            error = None
            try:
                result = handler(job.stream, job.batch)
            except Exception as raised:
                error = raised
                continue
            # Its work has not been done, and must not be acknowledged.
            if inspect.isawaitable(result):
                if inspect.iscoroutine(result):
                    result.close()
                raise TypeError("`handler` has returned an awaitable: define it with `async def`")
    finally:
        call(handoff.leave(thread))


@contextmanager
def _ending_at_signals() -> Iterator[list[BaseException]]:
    """Turns Ctrl-C and SIGTERM into exceptions, unless the program handles these signals itself.

    By default, SIGTERM would end the process without releasing its work. A handler's bare `except`
    catches both exceptions, so they are also listed, and raised again at the end of the block.
    """
    endings: list[BaseException] = []

    def end(number: int, _: object) -> NoReturn:
        endings.append(KeyboardInterrupt() if number == signal.SIGINT else SystemExit(0))
        raise endings[-1]

    is_main = threading.current_thread() is threading.main_thread()
    defaults = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}
    numbers = [each for each in defaults if is_main and signal.getsignal(each) == defaults[each]]
    previous = {number: signal.signal(number, end) for number in numbers}
    try:
        yield endings
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
    if endings:
        raise endings[0]
