"""Runs a worker for an async function, with a task for each step, in the caller's event loop."""

from __future__ import annotations

import asyncio
import inspect
import signal
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from .._callbacks import guarded
from .run import Run
from .signals import has_listeners, listening
from .step import Step
from .steps import Steps, mistake_in
from .subscription import SubscriptionClient
from .values import Settings, WorkBatch

Handler = Callable[[str, WorkBatch], Awaitable[object]]


async def run_awaiting(handler: Handler, settings: Settings) -> None:
    await _Tasks(handler, settings).until_stopped()


class _Tasks:
    def __init__(self, handler: Handler, settings: Settings) -> None:
        client = SubscriptionClient(settings, _call)
        on_status = guarded("on_status", settings.on_status)
        self._run = Run(client, settings, on_status, self._fill_slots)
        self._steps = Steps(self._run, client, settings, guarded("on_event", settings.on_event))
        self._handler = handler
        self._concurrency = settings.concurrency
        self._context = settings.context
        self._tasks: set[asyncio.Task[bool]] = set()
        self._is_terminated = False

    async def until_stopped(self) -> None:
        # Ctrl-C needs no listener, because `asyncio.run` turns it into a cancellation.
        with listening(self._on_signal, signal.SIGTERM):
            await self._run.until_stopped()
        if self._run.error is not None:
            raise self._run.error
        if not self._is_terminated:
            return
        # The last worker ends the loop, as a signal handler would. That cancels all tasks.
        if not has_listeners():
            self._run.loop.call_soon(sys.exit, 0)
        await self._run.loop.create_future()

    def _on_signal(self, _: signal.Signals) -> None:
        self._is_terminated = True
        self._run.stop()

    def _fill_slots(self) -> None:
        queue = self._run.holds.queue
        while queue and len(self._tasks) < self._concurrency:
            step = queue.popleft()
            task = asyncio.create_task(self._perform(step), context=self._context.copy())
            self._tasks.add(task)
            task.add_done_callback(partial(self._end, step))
            step.on_abort(task.cancel)

    async def _perform(self, step: Step) -> bool:
        """Returns whether the handler has finished."""
        steps = self._steps
        batch = steps.begin(step, steps.unpack(step) or await steps.read(step))
        if not batch:
            return False
        try:
            returned = await self._handler(step.grant.stream, batch)
        except SystemExit as exit:
            steps.check_exit(exit)
            raise
        except Exception as error:
            if not steps.defer(step, error):
                raise
            returned = None
        else:
            steps.defer(step, returned)
        if returned is not None and (mistake := mistake_in(returned, may_be_awaitable=True)):
            self._run.stop(mistake)
            return False
        if flush := steps.flush(step):
            await flush
        return True

    def _end(self, step: Step, task: asyncio.Task[bool]) -> None:
        """It runs one turn of the loop after the task. At its end, `asyncio.run` cancels all tasks
        in any order, and the worker has noticed that by now.
        """
        self._tasks.remove(task)
        error = None
        has_finished = False
        try:
            has_finished = task.result()
        except Exception as raised:
            error = raised
        except asyncio.CancelledError as cause:
            error = RuntimeError(f"the handler has raised {cause!r}")
            error.__traceback__ = cause.__traceback__
        except (SystemExit, KeyboardInterrupt):
            # The task has ended the event loop with it.
            self._run.stop(at_once=True)
        except BaseException as raised:
            self._run.stop(raised)
        self._steps.end(step, error, has_finished)
        self._fill_slots()


async def _call(function: Callable[[], Any]) -> Any:
    result = function()
    return await result if inspect.isawaitable(result) else result
