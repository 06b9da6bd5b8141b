"""The parts of a step that tasks and threads share: all but the calls that wait."""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Callable
from typing import NamedTuple

from ..._client.failure import Failure
from .._errors import earliest_offset_of, stream_error
from .outputs import Outputs
from .run import Run
from .step import Step
from .subscription import Page, SubscriptionClient, shortened, unpack
from .values import Failed, Settings, Skipped, WorkBatch, work_batch

_LONGEST_PAUSE_SECONDS = 60.0
_MAX_ERROR_BYTES = 256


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
        """Returns the batch, if the handler must be called now."""
        grant = step.grant
        if not self._run.may_begin(step):
            return None
        if isinstance(found, Gap):
            self._on_event(Skipped(grant.stream, grant.offset, found.end, grant.others))
            step.result["offset"] = found.end
            return None
        batch = found.batch
        if not (batch and any(batch._members.values())):
            step.result["offset"] = found.offset
            return None
        step.offset = found.offset
        step.began_at = time.monotonic()
        outputs = Outputs(step, self._run, self._settings)
        return work_batch(batch, grant.offset, grant.attempt, outputs)

    def end(self, step: Step, error: Exception | None, has_finished: bool) -> None:
        """Decides the result. After an abort, neither a return nor an exception proves anything:
        the handler may have caught its cancellation, or left its loop at the stop.
        """
        try:
            step.end()
            if self._run.is_aborted(step):
                return
            if error is not None:
                self._fail(step, error)
            elif has_finished and step.began_at is not None:
                step.result["offset"] = step.offset
                step.seconds = time.monotonic() - step.began_at
        finally:
            self._run.end(step)

    def _fail(self, step: Step, error: Exception) -> None:
        grant = step.grant
        step.result["error"] = shortened(_text_of(error), _MAX_ERROR_BYTES)
        first = self._settings.retry_pause
        longest = max(first, _LONGEST_PAUSE_SECONDS)
        pause = min(first * 2 ** min(grant.attempt - 1, 32), longest)
        self._on_event(Failed(grant.stream, error, grant.attempt, pause))


def mistake_in(returned: object, may_be_awaitable: bool) -> TypeError | None:
    """The error for a handler that has returned its work instead of doing it."""
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        return TypeError("`handler` has returned a generator, whose code has not run")
    if inspect.iscoroutine(returned):
        returned.close()
    elif may_be_awaitable or not inspect.isawaitable(returned):
        return None
    return TypeError("`handler` has returned an awaitable: await it, in an `async def` handler")


def _text_of(error: Exception) -> str:
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:
        return type(error).__name__
