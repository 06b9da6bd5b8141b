"""The holds of a worker: what its next request says, and what a response means. It does no I/O."""

from __future__ import annotations

import math
from collections import deque
from itertools import chain, islice
from typing import Any

from .step import Result, Step
from .subscription import Answer
from .values import Settings

_MAX_ITEMS = 1000
"""The server's limit for the results of a request, and for the grants of a response."""

_DEFAULT_LEASE_SECONDS = 30.0

_QUICK_SECONDS = 0.01
"""A worker whose handlers take less would mostly wait for the server, so it asks for more holds
than it has slots.
"""

_QUEUED_SECONDS = 0.1
"""The time after which a hold without a slot is returned, because another worker may be idle."""


class Holds:
    """Only the worker's event loop calls its methods."""

    def __init__(self, settings: Settings) -> None:
        self._concurrency = settings.concurrency
        self._until_idle = settings.until_idle
        self._timeout = settings.timeout
        self._timeout_at = 0.0
        """No handler reaches its time limit before this time."""
        self.queue: deque[Step] = deque()
        """The steps that wait for a slot. Any thread may take the first one, and must end it."""
        self.lease = settings.lease or _DEFAULT_LEASE_SECONDS
        self.valid_until = math.inf
        """The time at which steps are aborted. It leaves them a margin before the lease ends."""
        self.is_stopping = False
        self.is_released = True
        """Whether the server has no hold that this worker can return, and will grant none."""
        self.sent = 0
        """The number of the last request."""
        self.answered = 0
        """The number of the last request that was answered."""
        self._after = 0
        self._extra = 0
        self._is_urgent = True
        self._steps: dict[int, Step] = {}
        """The queued and the running steps, by fence."""
        self._lost: set[int] = set()
        """The fences of steps that still run although their hold has ended, or has a result."""
        self._aborted: dict[int, Step] = {}
        """The steps that still run although they are aborted, unless they are stuck."""
        self.stuck: dict[int, Step] = {}
        """Those that have outlived their abort by a lease."""
        self._results: dict[int, Result] = {}
        self._repeated: dict[int, Result] = {}
        """The results that the server has received, but could not apply yet."""
        self._with_output: set[int] = set()
        """The fences of results that follow fenced output."""
        self._request: dict[str, Any] = {}

    @property
    def is_urgent(self) -> bool:
        """Whether the server must be asked at once."""
        return self._is_urgent or bool(self._results)

    @property
    def has_steps(self) -> bool:
        """Whether any step is worth waiting for."""
        return len(self._steps) > len(self.stuck)

    @property
    def is_empty(self) -> bool:
        """Whether the worker knows of no hold."""
        return not (self._steps or self._results or self._repeated)

    @property
    def is_polling(self) -> bool:
        """Whether the worker only waits until the subscription is idle, which ends no request."""
        return self._until_idle and not (self.has_steps or self._results or self._repeated)

    def hurry(self) -> None:
        self._is_urgent = True

    def next_request(self) -> dict[str, Any]:
        """The members that change from one request to the next."""
        slots = max(0, self._concurrency + self._extra - len(self._lost))
        results = chain(self._results.values(), self._repeated.values())
        self.sent += 1
        self._request = {
            "seq": self.sent,
            "after": self._after,
            "capacity": 0 if self.is_stopping else slots,
            "wait": not (self.is_urgent or self.is_polling),
            "results": list(islice(results, _MAX_ITEMS)),
        }
        self._is_urgent = False
        self.is_released = False
        return self._request

    def accept(self, answer: Answer, sent_at: float, now: float) -> None:
        """Takes the response to the last request."""
        self.lease = answer.lease
        valid_until = sent_at + 0.9 * answer.lease
        if valid_until <= now:
            return self.hurry()
        self.valid_until = valid_until
        self.answered = self.sent
        is_leaving = self.is_stopping and not self._request["capacity"]
        self.is_released = is_leaving and answer.held <= self.stuck.keys() - self._results.keys()
        self._forget_ended(answer.held)
        for grant in answer.granted:
            if grant.fence > self._after:
                self._after = grant.fence
                self._add(Step(grant, now))
        # After a restore, the server may have holds that this worker has ended long ago.
        for fence in answer.held.difference(self._steps, self._results, self._repeated):
            if fence <= self._after:
                self._results[fence] = {"fence": fence}
        if len(answer.granted) >= _MAX_ITEMS:
            self.hurry()
        if self._request["wait"] and not answer.granted:
            self._extra = 0

    def _forget_ended(self, held: set[int]) -> None:
        for result in self._request["results"]:
            self._results.pop(result["fence"], None)
            self._repeated[result["fence"]] = result
        self._results = {fence: it for fence, it in self._results.items() if fence in held}
        self._repeated = {fence: it for fence, it in self._repeated.items() if fence in held}
        self._with_output &= held
        for fence in sorted(self._steps.keys() - held - self._lost):
            self._lost.add(fence)
            self._abort(self._steps[fence])

    def _add(self, step: Step) -> None:
        if self.is_stopping:
            self._results[step.grant.fence] = step.result
        else:
            self._steps[step.grant.fence] = step
            self.queue.append(step)

    def end(self, step: Step) -> None:
        """Takes the result of a step whose handler has ended, or will not be called."""
        fence = step.grant.fence
        if not self._steps.pop(fence, None):
            return
        self._aborted.pop(fence, None)
        self.stuck.pop(fence, None)
        if fence in self._lost:
            self._lost.remove(fence)
            self.hurry()
        else:
            self._results[fence] = step.result
            if step.writers:
                self._with_output.add(fence)
        if step.seconds < _QUICK_SECONDS:
            self._extra = min(self._extra + 1, _MAX_ITEMS)
        else:
            self._extra //= 2

    def return_overdue(self, now: float) -> float:
        """Returns the holds that have waited too long for a slot. The result is the time at which
        the next one is due.
        """
        while True:
            try:
                step = self.queue[0]
            except IndexError:
                return math.inf
            if (due_at := step.granted_at + _QUEUED_SECONDS) > now:
                return due_at
            self._withdraw(step)

    def abort_slow(self, now: float) -> float:
        """Aborts the handlers that have reached the time limit. The result is the earliest time at
        which another one can.
        """
        if now < self._timeout_at:
            return self._timeout_at
        self._timeout_at = now + self._timeout
        for step in list(self._steps.values()):
            if step.began_at is None or step.is_aborted or step.has_ended:
                continue
            if (due_at := step.began_at + self._timeout) > now:
                self._timeout_at = min(self._timeout_at, due_at)
            else:
                message = f"the handler has exceeded its `timeout` of {self._timeout:g} s"
                step.timeout_error = TimeoutError(message)
                self._abort(step)
        return self._timeout_at

    def find_stuck(self, now: float) -> list[Step]:
        """Returns the steps that have become stuck since the last call. Those that have exceeded
        the time limit fail now, so that their streams can continue.
        """
        found = [step for step in self._aborted.values() if now >= step.aborted_at + self.lease]
        for step in found:
            fence = step.grant.fence
            self.stuck[fence] = self._aborted.pop(fence)
            if step.timeout_error and fence not in self._lost:
                step.fail(step.timeout_error)
                self._results[fence] = step.result
                self._lost.add(fence)
            self.hurry()
        return found

    def stop(self) -> None:
        """Takes nothing new, and returns the holds whose handler has not been called."""
        self.is_stopping = True
        self.hurry()
        for step in list(self._steps.values()):
            if step.began_at is None:
                self._abort(step)

    def expire(self) -> bool:
        """Aborts all steps, because the lease is over. Returns whether there was a hold."""
        had_holds = not self.is_empty
        self.abort_all()
        self.valid_until = math.inf
        # A restore may revive these holds without their output. The next attempt will see that.
        for fence in self._with_output:
            result = self._results.get(fence) or self._repeated[fence]
            if result.pop("offset", None):
                result["begun"] = True
        return had_holds

    def abort_all(self) -> None:
        for step in list(self._steps.values()):
            self._abort(step)

    def end_all(self) -> None:
        self.abort_all()
        for step in list(self._steps.values()):
            self.end(step)

    def _abort(self, step: Step) -> None:
        if not step.is_aborted and not self._withdraw(step):
            self._aborted[step.grant.fence] = step
            step.abort()

    def _withdraw(self, step: Step) -> bool:
        """Ends a step, unless it has left the queue."""
        try:
            self.queue.remove(step)
        except ValueError:
            return False
        self.end(step)
        return True
