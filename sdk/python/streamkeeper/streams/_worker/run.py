"""The loop of a worker: sends its requests, watches its lease, and stops it in order."""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from ..._client.failure import Failure
from ..._client.responses import LIMIT_SECONDS
from ..._client.retry import ENDLESS, Retries, jittered
from ..._client.tasks import Change, logger, spawn
from .._callbacks import StatusReporter
from .._errors import stream_error
from .._types import Status
from .holds import Holds
from .step import Step
from .subscription import Answer, SubscriptionClient
from .values import Settings

_STOP_SECONDS = 5.0
"""The time that a stopped worker waits for the server, after its last handler."""

_POLL_SECONDS = 0.1
"""An event loop cannot wait for the event of another thread."""

_LINGER_SECONDS = 0.001
"""The time that new steps have before a request is sent, which their results would replace."""

_IDLE_POLL_SECONDS = 0.2
"""The time between two requests that only ask whether the subscription is idle."""

_LONGEST_LIMIT_SECONDS = 30.0

_LEAST_BLOCK_SECONDS = 0.5

_NOT_RETURNED = "The stopped worker's batches wait for the end of its lease. %s"

_STUCK = (
    "The handler of %r still runs %g s after its abort, and occupies a slot. Give each of its "
    "calls a time limit"
)


class _Request(NamedTuple):
    task: asyncio.Task[Answer | None]
    sent_at: float
    waits: bool
    has_results: bool
    is_stopping: bool
    blocked_before: float
    """The value of `Run._blocked` when it was sent."""


class Run:
    """Belongs to one event loop. Other threads may only use the members that say so."""

    def __init__(
        self,
        client: SubscriptionClient,
        settings: Settings,
        on_status: Callable[[Status], object],
        on_news: Callable[[], object],
    ) -> None:
        """`on_news` is called while steps wait for a slot, and from the stop on."""
        self.loop = asyncio.get_running_loop()
        self.holds = Holds(settings)
        self._client = client
        self._settings = settings
        self._status = StatusReporter(on_status)
        self._on_news = on_news
        self._to_create = settings.create
        """A subscription that is deleted later stays deleted."""
        self._request: _Request | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        """The current request, and those that it has replaced."""
        self._retries = Retries(ENDLESS)
        self._timeouts = 0
        self._resume_at = 0.0
        """The end of the pause after a failed request."""
        self._wait_at = 0.0
        """The earliest time for a request that has no news."""
        self._blocked = 0.0
        """The total time by which this loop has woken too late."""
        self._blocked_before_lease = 0.0
        self._has_given_up = False
        self._ended: deque[Step] = deque()
        self._is_woken = False
        self._news = self.loop.create_future()
        self._answers = Change()
        self._is_stopped = False
        self._abort_at = math.inf
        """The end of the grace."""
        self._leave_at = math.inf
        self.error: BaseException | None = None
        """The exception with which `work` ends."""

    def stop(self, error: BaseException | None = None, *, at_once: bool = False) -> None:
        """Begins the stop. Any thread may call it, and so may a signal handler."""
        if self.error is None:
            self.error = error
        grace = 0 if at_once else self._settings.grace
        self._abort_at = min(self._abort_at, time.monotonic() + grace)
        self._is_stopped = True
        self._call_soon(self._wake)

    def may_begin(self, step: Step) -> bool:
        """Whether a step may call its handler. For any thread."""
        is_valid = time.monotonic() < self.holds.valid_until
        return is_valid and not self.is_aborted(step) and not self._is_stopped

    def is_aborted(self, step: Step) -> bool:
        """Also true if only the handler may have seen the stop so far. For any thread."""
        self._notice_stop()
        return step.is_aborted or time.monotonic() >= self._abort_at

    def end(self, step: Step) -> None:
        """Takes a step that was performed. Steps of other threads share one wake of the loop."""
        self._ended.append(step)
        if not self._is_woken:
            self._is_woken = True
            self._call_soon(self._wake)

    def end_all(self) -> None:
        """For the time when no thread is left. An exception may have kept one from `end`."""
        self._collect()
        self.holds.end_all()
        self._wake()

    def report(self, failure: Failure) -> None:
        """Tells the application of a failure that the worker outlasts."""
        self._status.retrying(failure)

    async def confirm(self, step: Step) -> bool:
        """Whether a request that is sent from now on finds the step's hold."""
        sent = self.holds.sent
        self.holds.hurry()
        self._wake()
        step.on_abort(lambda: self._call_soon(self._answers.notify))
        while self.holds.answered <= sent and not step.is_aborted:
            await self._answers.wait()
        return not self.is_aborted(step)

    async def until_stopped(self) -> None:
        """Stops in order, also when it is cancelled. A second cancellation ends it at once."""
        try:
            await self._until_finished()
        except asyncio.CancelledError:
            self.stop(at_once=True)
            await self._until_finished()
            raise
        finally:
            if self.holds.stuck:
                self._fail_stuck()
            self.holds.abort_all()
            for task in self._tasks:
                task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _until_finished(self) -> None:
        holds = self.holds
        while True:
            now = time.monotonic()
            self._notice_stop()
            self._collect()
            if self._request and self._request.task.done():
                self._receive(self._request, now)
            due_at = self._watch_times(now)
            if holds.queue or holds.is_stopping:
                self._on_news()
            if holds.is_stopping and not holds.has_steps:
                self._leave_at = min(self._leave_at, now + _STOP_SECONDS)
                if holds.is_released or self._has_given_up or now >= self._leave_at:
                    return
            send_at = self._resume_at if holds.is_urgent else self._wait_at
            if now < send_at:
                due_at = min(due_at, send_at)
            elif self._may_send:
                self._send(now)
            if self._request and not self._request.waits and not holds.is_stopping:
                # Results must wait for this response anyway.
                self._is_woken = True
            await self._sleep(min(due_at - now, _POLL_SECONDS))

    @property
    def _may_send(self) -> bool:
        """A new request replaces one that waits. The server ends that one, without an answer."""
        if self._has_given_up:
            return False
        return not self._request or (self._request.waits and self.holds.is_urgent)

    def _notice_stop(self) -> None:
        if not self._is_stopped and self._settings.is_stopped():
            self.stop()

    def _collect(self) -> None:
        # In this order, either `end` sees the flag, or this loop sees the step.
        self._is_woken = False
        while self._ended:
            self.holds.end(self._ended.popleft())

    def _watch_times(self, now: float) -> float:
        """Applies the limits that have passed, and returns the time of the next one."""
        holds = self.holds
        if self._is_stopped and not holds.is_stopping:
            holds.stop()
            self._resume_at = 0
        if now >= holds.valid_until and holds.expire():
            self.report(Failure("unavailable", f"a hold is lost: {self._reason_for_expiry()}"))
        for step in holds.find_stuck(now):
            logger.warning(_STUCK, step.grant.stream, holds.lease)
            if step.timeout_error and self._settings.until_idle:
                self.stop(step.timeout_error)
            if len(holds.stuck) >= self._settings.concurrency:
                self._fail_stuck()
        if now >= self._abort_at:
            holds.abort_all()
            return math.inf
        timeout_at = holds.abort_slow(now)
        return min(self._abort_at, holds.valid_until, holds.return_overdue(now), timeout_at)

    def _reason_for_expiry(self) -> str:
        blocked = self._blocked - self._blocked_before_lease
        lease = self.holds.lease
        if blocked < lease / 3:
            return "the lease was not extended in time"
        return (
            f"this program was blocked or paused for {blocked:.1f} s, so it could not extend its "
            f"lease of {lease:g} s. Blocking calls in `async def` cause that, and so does native "
            "code that keeps the global interpreter lock. Move such work to a thread or a process, "
            "or raise `lease`"
        )

    def _fail_stuck(self) -> None:
        """Only the end of the process ends such handlers."""
        first, *others = (step.grant.stream for step in self.holds.stuck.values())
        more = f" and {len(others)} more" if others else ""
        message = (
            f"the worker cannot continue, because the handler of {first!r}{more} did not end "
            "within a lease after its abort. End the process"
        )
        # The caller may never report the error: `asyncio.run` first waits for the stuck task.
        logger.error("%s", message)
        self.stop(RuntimeError(message), at_once=True)

    def _send(self, now: float) -> None:
        members = None if self._to_create else self.holds.next_request()
        task = spawn(self._exchange(members) if members else self._create(), None)
        waits = bool(members and members["wait"])
        has_results = bool(members and members["results"])
        self._request = _Request(
            task, now, waits, has_results, self.holds.is_stopping, self._blocked
        )
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: self._wake())

    async def _create(self) -> None:
        if self._to_create:
            await self._client.create(self._to_create)
        self._to_create = None

    async def _exchange(self, members: dict[str, Any]) -> Answer | None:
        """The limit leaves time for another attempt before the lease ends."""
        lease = self.holds.lease
        first_limit = max(1, min(lease / 4, LIMIT_SECONDS))
        seconds = min(first_limit * 2 ** min(self._timeouts, 5), _LONGEST_LIMIT_SECONDS)
        if members["wait"]:
            seconds += min(lease / 6, LIMIT_SECONDS)
        try:
            async with asyncio.timeout(seconds):
                return await self._client.work(members, seconds)
        except TimeoutError:
            self._timeouts += 1
            message = f"the server does not answer within {seconds:.3g} s"
            raise Failure("unavailable", message) from None

    def _receive(self, request: _Request, now: float) -> None:
        self._request = None
        try:
            # At its end, `asyncio.run` cancels all tasks.
            answer = None if request.task.cancelled() else request.task.result()
        except Failure as failure:
            return self._note_failure(request, failure, now)
        except Exception as error:
            return self._give_up(error)
        self._retries.note_authorized()
        if not answer:
            return self.holds.hurry()
        # A server that drains refuses only to wait, so the answer to the retry is no progress.
        if request.waits or request.has_results or self.holds.is_polling:
            self._retries.reset()
        self._timeouts = 0
        self.holds.accept(answer, request.sent_at, now)
        self._wait_at = now + _LINGER_SECONDS if answer.granted else now
        self._answers.notify()
        if self.holds.answered == self.holds.sent:
            self._blocked_before_lease = request.blocked_before
            self._status.connected()
        if self.holds.is_polling:
            self._wait_at = now + _IDLE_POLL_SECONDS
            if answer.is_idle:
                self.stop()

    def _note_failure(self, request: _Request, failure: Failure, now: float) -> None:
        holds = self.holds
        pause = self._retries.after(failure)
        if request.is_stopping and pause is None and request.has_results:
            logger.warning(_NOT_RETURNED, stream_error(failure))
        if request.is_stopping and (pause is None or (holds.is_empty and not failure.is_stale)):
            return self._give_up(None)
        if pause is None:
            return self._give_up(stream_error(failure))
        if not holds.is_empty and not failure.is_rate_limit:
            pause = min(pause, jittered(min(holds.lease / 20, 1)))
        self._resume_at = now + pause
        holds.hurry()
        # The server is not to blame for a response that this program was too blocked to read.
        blocked = self._blocked - request.blocked_before
        if failure.reply or blocked < max(_LEAST_BLOCK_SECONDS, (now - request.sent_at) / 2):
            self.report(failure)

    def _give_up(self, error: Exception | None) -> None:
        """Sends no further request. The holds that remain will expire."""
        self._has_given_up = True
        self.stop(error, at_once=True)

    async def _sleep(self, seconds: float) -> None:
        self._news = self.loop.create_future()
        due_at = time.monotonic() + max(seconds, 0)
        timer = self.loop.call_later(seconds, self._wake)
        try:
            await self._news
        finally:
            timer.cancel()
        self._blocked += max(time.monotonic() - due_at, 0)

    def _wake(self) -> None:
        if not self._news.done():
            self._news.set_result(None)

    def _call_soon(self, callback: Callable[[], object]) -> None:
        # A thread may outlive the loop of its worker.
        with suppress(RuntimeError):
            self.loop.call_soon_threadsafe(callback)
