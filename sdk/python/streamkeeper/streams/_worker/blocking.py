"""Runs a worker for a plain function. Its loop runs in the background, so it extends the lease
while the function blocks. The caller's thread, and further ones for a higher concurrency, perform
the steps.

A passage between threads costs more than a quick step. So a thread takes steps from the queue
without a lock until that is empty, and a thread wakes one other thread while steps remain.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import threading
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, TypeVar

from ..._client.loop import application_loop, call, call_in, waiting
from ..._client.responses import LIMIT_SECONDS
from ..._client.tasks import logger, spawn
from .._writer.functions import Functions
from .interrupts import Interrupts
from .run import Run
from .step import Step
from .steps import Steps, mistake_in
from .subscription import SubscriptionClient
from .values import Failed, Settings, Skipped, WorkBatch

T = TypeVar("T")

_JOIN_SECONDS = 0.1

Handler = Callable[[str, WorkBatch], object]
_Call = Callable[[Step, WorkBatch], object]


def run_blocking(handler: Handler, settings: Settings) -> None:
    functions = Functions(LIMIT_SECONDS, settings.context)

    async def create() -> _Threads:
        return _Threads(handler, settings, functions)

    call(create()).until_stopped()


class _Sleepers:
    """The threads that have found the queue empty."""

    def __init__(self) -> None:
        self._wakes: list[Callable[[], object]] = []
        self._is_waking = False

    def sleep(self, has_news: Callable[[], bool]) -> None:
        with waiting() as wake:
            self._wakes.append(wake)
            # In this order, either the sender of the news sees this thread, or the reverse.
            if has_news():
                self._wake()
        self._is_waking = False

    def wake_one(self) -> None:
        """Does nothing while a thread is waking up, because that one will wake the next."""
        if self._wakes and not self._is_waking:
            self._is_waking = True
            if not self._wake():
                self._is_waking = False

    def wake_all(self) -> None:
        while self._wake():
            pass

    def _wake(self) -> bool:
        try:
            wake = self._wakes.pop()
        except IndexError:
            return False
        wake()
        return True


class _Threads:
    def __init__(self, handler: Handler, settings: Settings, functions: Functions) -> None:
        client = SubscriptionClient(settings, functions.call)
        on_status = partial(functions.tell, settings.on_status)
        self._run = Run(client, settings, on_status, self._on_news)
        self._holds = self._run.holds
        self._steps = Steps(self._run, client, settings, self._tell)
        self._interrupts = Interrupts(self._run)
        self._sleepers = _Sleepers()
        self._handler = handler
        self._settings = settings
        self._telling = threading.Lock()
        self._is_stuck = False

    def until_stopped(self) -> None:
        process = os.getpid()
        threads = []
        with self._interrupts.listening():
            try:
                self._run.loop.call_soon_threadsafe(self._start)
                for number in range(1, self._settings.concurrency):
                    # An executor would refuse work once the main thread has ended. A daemon
                    # whose handler is stuck does not keep the process alive.
                    name = f"streamkeeper-work-{number}"
                    thread = threading.Thread(target=self._serve_aside, name=name, daemon=True)
                    thread.start()
                    threads.append(thread)
                self._serve(self._call_interruptibly)
            except BaseException as error:
                # The child of a handler's fork has no worker to stop.
                if os.getpid() != process:
                    raise
                self._run.stop(error)
            for thread in threads:
                while thread.is_alive() and not self._is_stuck:
                    thread.join(_JOIN_SECONDS)
            call(self._finish())
        if self._run.error is not None:
            raise self._run.error

    def _start(self) -> None:
        self._task = spawn(self._run.until_stopped(), self._run.stop)
        self._task.add_done_callback(lambda _: self._holds.stop())
        self._task.add_done_callback(lambda _: self._sleepers.wake_all())
        self._task.add_done_callback(lambda _: self._leave_stuck_handlers())

    def _leave_stuck_handlers(self) -> None:
        if self._holds.stuck:
            # The caller's thread may never return to raise an error.
            logger.error("The worker has ended, although its handlers still run")
            self._is_stuck = True
            self._interrupts.force()

    async def _finish(self) -> None:
        self._run.end_all()
        await asyncio.wait([self._task])

    def _on_news(self) -> None:
        if self._holds.is_stopping:
            self._sleepers.wake_all()
        else:
            self._sleepers.wake_one()

    def _serve_aside(self) -> None:
        try:
            self._serve(self._call)
        except BaseException as error:
            self._run.stop(error)

    def _serve(self, call_handler: _Call) -> None:
        """Performs steps until the worker stops."""
        holds = self._holds
        while not holds.is_stopping:
            try:
                step = holds.queue.popleft()
            except IndexError:
                self._sleepers.sleep(lambda: bool(holds.queue) or holds.is_stopping)
                continue
            if holds.queue:
                self._sleepers.wake_one()
            error = None
            has_finished = False
            try:
                has_finished = self._settings.context.copy().run(self._perform, step, call_handler)
            except Exception as raised:
                error = raised
            except BaseException as raised:
                # Otherwise this worker would receive the returned hold again.
                self._run.stop(raised)
                raise
            finally:
                self._steps.end(step, error, has_finished)

    def _perform(self, step: Step, call_handler: _Call) -> bool:
        """Returns whether the handler has finished."""
        steps = self._steps
        found = steps.unpack(step) or call(_unless_aborted(step, steps.read(step)))
        batch = found and steps.begin(step, found)
        if not batch:
            return False
        try:
            returned = call_handler(step, batch)
        except SystemExit as exit:
            steps.check_exit(exit)
            raise
        except asyncio.CancelledError as cancellation:
            # It comes from the handler's own event loop, and is no `Exception`.
            raise RuntimeError("the handler was cancelled") from cancellation
        except Exception as error:
            if not steps.defer(step, error):
                raise
            returned = None
        else:
            steps.defer(step, returned)
        if returned is not None and (mistake := mistake_in(returned, may_be_awaitable=False)):
            self._run.stop(mistake)
            return False
        if flush := steps.flush(step):
            call(_unless_aborted(step, flush))
        return True

    def _call(self, step: Step, batch: WorkBatch) -> object:
        return self._handler(step.grant.stream, batch)

    def _call_interruptibly(self, step: Step, batch: WorkBatch) -> object:
        try:
            self._interrupts.allow(step)
            return self._handler(step.grant.stream, batch)
        finally:
            self._interrupts.forbid()

    def _tell(self, event: Skipped | Failed) -> None:
        """Calls `on_event` in the step's thread. No event can then be lost with a full queue, or be
        acknowledged before the application knows of it.
        """
        try:
            with self._telling:
                if inspect.isawaitable(result := self._settings.on_event(event)):
                    call_in(application_loop(), asyncio.wait_for(result, None))
        except Exception as error:
            logger.error("on_event has failed: %r", error, exc_info=error)


async def _unless_aborted(step: Step, work: Coroutine[Any, Any, T]) -> T | None:
    """Runs in the background loop. `None` after an abort."""
    task = spawn(work, None)
    step.on_abort(task.cancel)
    await asyncio.wait([task])
    return None if task.cancelled() else task.result()
