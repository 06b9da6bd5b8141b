"""Decides whether a failed request is repeated, and when."""

from __future__ import annotations

import asyncio
import math
import random
import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple, TypeVar

from .failure import Failure

T = TypeVar("T")

_FIRST_PAUSE_SECONDS = 0.1

_system_random = random.SystemRandom()
"""The global generator belongs to the program, which may have seeded it."""


class Policy(NamedTuple):
    seconds: float
    """The time for repetitions, from the first failure."""
    longest_pause: float = 1.0
    repeats_unauthorized: bool = False
    """Whether a single 401 is repeated, because a credential may expire on its way."""
    final_problems: tuple[str, ...] = ()
    """The server's error codes that end the attempts, although a later one might succeed."""


ENDLESS = Policy(math.inf, longest_pause=4.0, repeats_unauthorized=True)
"""The policy of clients that outlast any outage."""


class Retries:
    """The failures in a row of one client. It does no I/O, so a state machine can use it, too."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        self.reset()

    def reset(self) -> None:
        """Notes that the client has made progress."""
        self._pause = _FIRST_PAUSE_SECONDS
        self._deadline: float | None = None
        self._was_unauthorized = False

    def note_authorized(self) -> None:
        """Notes a request that has ended without a failure, although without progress."""
        self._was_unauthorized = False

    def after(self, failure: Failure) -> float | None:
        """Returns the pause before the next attempt, or `None` if the failure is final."""
        if failure.reply and failure.reply.problem in self._policy.final_problems:
            return None
        is_unauthorized = failure.code == "unauthorized"
        may_renew = self._policy.repeats_unauthorized and not self._was_unauthorized
        self._was_unauthorized = is_unauthorized
        if failure.code != "unavailable" and not (is_unauthorized and may_renew):
            return None
        now = time.monotonic()
        if self._deadline is None:
            self._deadline = now + self._policy.seconds
            # This is no outage, so even a policy without any time repeats it.
            if failure.is_stale:
                return 0
        left = self._deadline - now
        return min(failure.retry_after + self.back_off(), left) if left > 0 else None

    def back_off(self) -> float:
        """Returns the next pause."""
        pause = jittered(self._pause)
        self._pause = min(2 * self._pause, self._policy.longest_pause)
        return pause


def jittered(seconds: float) -> float:
    """Shortens a pause at random, so that clients do not return all at once."""
    return seconds * _system_random.uniform(0.5, 1)


async def retry(
    retries: Retries, attempt: Callable[[], Awaitable[T]], on_retry: Callable[[Failure], object]
) -> T:
    """Calls `attempt` until it returns, or its `Failure` is final. It must be safe to repeat."""
    while True:
        try:
            return await attempt()
        except Failure as failure:
            if (pause := retries.after(failure)) is None:
                raise
            on_retry(failure)
        await asyncio.sleep(pause)
