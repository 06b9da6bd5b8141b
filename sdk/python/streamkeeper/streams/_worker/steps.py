"""The parts of a step that tasks and threads share: all but the calls that wait."""

from __future__ import annotations

import asyncio
import inspect
import math
import os
import time
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple

from ..._client.failure import Failure
from .._errors import earliest_offset_of, stream_error
from .._writer.appends import current_appends, until_stored
from .causes import is_from_signal, pause_in
from .outputs import Outputs
from .run import Run
from .step import Step
from .subscription import Page, SubscriptionClient, unpack
from .values import Failed, Settings, Skipped, WorkBatch, work_batch

_LONGEST_PAUSE_SECONDS = 60.0

_NOT_JSON = (
    "`single` needs a JSON stream, because writers join appends of text or bytes into one message. "
    'To receive the data of one whole request in each batch, pass `single="request"`'
)


class Gap(NamedTuple):
    """Data that no longer exists."""

    end: str


class Steps:
    """`read` runs in the worker's event loop, and the other methods where the handler runs."""

    def __init__(
        self,
        run: Run,
        client: SubscriptionClient,
        settings: Settings,
        on_event: Callable[[Skipped | Failed], None],
    ) -> None:
        self._run = run
        self._client = client
        self._settings = settings
        self._on_event = on_event
        self._process = os.getpid()

    def unpack(self, step: Step) -> Page | Gap | None:
        """`None` if the step needs `read`."""
        grant = step.grant
        return Gap(grant.removed) if grant.removed else unpack(grant)

    async def read(self, step: Step) -> Page | Gap:
        """After a page without progress, the stream rests for a moment, and no attempt counts."""
        try:
            return await self._client.read(step.grant)
        except Failure as failure:
            if failure.code == "trimmed" and (earliest := earliest_offset_of(failure)):
                return Gap(earliest)
            if failure.code in ("unavailable", "unauthorized"):
                self._run.report(failure)
                # The step keeps its slot only for a rate limit, which other streams would meet too.
                await asyncio.sleep(failure.retry_after if failure.is_rate_limit else 0)
            # The server reports deleted data once it knows of the deletion.
            elif failure.code not in ("not_found", "deleted", "replaced"):
                raise stream_error(failure) from failure.__cause__
            return Page(None, step.grant.offset)

    def begin(self, step: Step, found: Page | Gap) -> WorkBatch | None:
        """Returns the batch, if the handler must be called now, in the caller's context."""
        grant = step.grant
        if not self._run.may_begin(step):
            return None
        if isinstance(found, Gap):
            self._on_event(Skipped(grant.stream, grant.offset, found.end, grant.others))
            step.decide(offset=found.end)
            return None
        batch = found.batch
        if not (batch and any(batch._members.values())):
            step.decide(offset=found.offset)
            return None
        if self._settings.single is True and batch.kind != "messages":
            raise TypeError(_NOT_JSON)
        step.begin(found.offset)
        current_appends.set(step.appends)
        outputs = Outputs(step, self._run, self._settings)
        return work_batch(batch, grant.offset, grant.attempt, outputs)

    def check_exit(self, exit: SystemExit) -> None:
        """Raises a failure for a handler's `sys.exit`, unless the program must end. Otherwise one
        message would stop each worker that receives it.
        """
        if os.getpid() == self._process and not is_from_signal(exit):
            raise RuntimeError("the handler has tried to end the program") from exit

    def defer(self, step: Step, outcome: object) -> bool:
        """Returns whether what the handler has raised or returned asks for a pause. It has then
        finished. An acknowledgement of a returned `RetryAfter` would lose the batch.
        """
        step.pause = pause_in(outcome) if isinstance(outcome, Exception) else None
        return step.pause is not None

    def flush(self, step: Step) -> Coroutine[Any, Any, None] | None:
        """The wait for all that a finished handler has appended, if one is needed."""
        step.appends.check_calls()
        positions = step.appends.end()

        async def wait() -> None:
            if step.writers:
                await step.writers.detach()
            await until_stored(positions)

        return wait() if step.writers or positions else None

    def end(self, step: Step, error: Exception | None, has_finished: bool) -> None:
        """Decides the result. After an abort, neither a return nor an exception proves anything:
        the handler may have caught its cancellation, or left its loop at the stop.
        """
        try:
            step.end()
            # In this order, an abort by the time limit is never taken for another one.
            is_aborted = self._run.is_aborted(step)
            if step.writers and (mistake := step.writers.mistake):
                # A failure would count, and a handler that gives up after some attempts would drop
                # each message.
                mistake.add_note(f"The handler's input was {step.grant.stream!r}.")
                self._run.stop(mistake)
            elif step.timeout_error:
                # The traceback shows where the handler was waiting.
                traceback = error.__traceback__ if error is not None else None
                self._fail(step, step.timeout_error.with_traceback(traceback))
            elif is_aborted:
                return
            elif error is not None:
                self._fail(step, error)
            elif has_finished and step.began_at is not None:
                if step.pause is None:
                    step.decide(offset=step.offset)
                else:
                    step.decide(pause_ms=math.ceil(1000 * step.pause))
                step.seconds = time.monotonic() - step.began_at
        finally:
            self._run.end(step)

    def _fail(self, step: Step, error: Exception) -> None:
        grant = step.grant
        step.fail(error)
        first = self._settings.retry_pause
        longest = max(first, _LONGEST_PAUSE_SECONDS)
        pause = min(first * 2 ** min(grant.attempt - 1, 32), longest)
        self._on_event(Failed(grant.stream, error, grant.attempt, pause))
        if self._settings.until_idle:
            self._run.stop(error)


def mistake_in(returned: object, may_be_awaitable: bool) -> TypeError | None:
    """The error for a handler that has returned its work instead of doing it."""
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        return TypeError("`handler` has returned a generator, whose code has not run")
    if inspect.iscoroutine(returned):
        returned.close()
    elif may_be_awaitable or not inspect.isawaitable(returned):
        return None
    return TypeError("`handler` has returned an awaitable: await it, in an `async def` handler")
