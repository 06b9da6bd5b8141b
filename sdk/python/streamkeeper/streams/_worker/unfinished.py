"""The streams that a worker could not finish: when to try them again, and which of their work is
done but not acknowledged. It outlives a lease, and does no I/O.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import NamedTuple

_LONGEST_PAUSE_SECONDS = 60.0

_FORGET_AFTER_SECONDS = 3600.0
"""If no claim names a stream for this long, it was deleted, or another worker has finished it."""

_MAX_REFUSALS = 3
"""The refusals of an acknowledgement after which its work is repeated. In a cluster, the first one
can mean that the subscription has not seen the append yet.
"""


class Item(NamedTuple):
    """A stream with pending work."""

    path: str
    cursor: str
    tail: str


@dataclass
class Setback:
    """The failures of a stream at one cursor."""

    cursor: str
    count: int
    pause: float
    due_at: float
    seen_at: float


@dataclass
class _Unconfirmed:
    start: str
    end: str
    seen_at: float


class Unfinished:
    def __init__(self, first_pause: float) -> None:
        self._first_pause = first_pause
        self._failures: dict[str, Setback] = {}
        self._unconfirmed: dict[str, _Unconfirmed] = {}

    def plan(self, items: list[Item], now: float) -> list[Item]:
        """Returns the streams of a claim in the order in which to work on them: first those that
        have not failed, and then the retries that are due, the longest waiting first.
        """
        for path, cursor, _ in items:
            failure = self._failures.pop(path, None)
            if failure and failure.cursor == cursor:
                failure.seen_at = now
                self._failures[path] = failure
            done = self._unconfirmed.pop(path, None)
            if done and done.start <= cursor < done.end:
                self._unconfirmed[path] = _Unconfirmed(cursor, done.end, now)
        oldest = now - _FORGET_AFTER_SECONDS
        self._failures = {path: it for path, it in self._failures.items() if it.seen_at > oldest}
        self._unconfirmed = {
            path: it for path, it in self._unconfirmed.items() if it.seen_at > oldest
        }
        return sorted((item for item in items if self._due_at(item) <= now), key=self._due_at)

    def _due_at(self, item: Item) -> float:
        return self._failures[item.path].due_at if self.has_failed(item.path) else -math.inf

    def next_retry(self, items: list[Item]) -> float:
        """The time at which the first of these streams is tried again."""
        times = (self._due_at(item) for item in items if self.has_failed(item.path))
        return min(times, default=math.inf)

    def has_failed(self, path: str) -> bool:
        return path in self._failures

    def fail(self, path: str, cursor: str, now: float) -> Setback:
        """Records a failure at a cursor."""
        count = 1
        pause = self._first_pause
        if (last := self._failures.get(path)) and last.cursor == cursor:
            count = last.count + 1
            pause = max(min(2 * last.pause, _LONGEST_PAUSE_SECONDS), pause)
        failure = self._failures[path] = Setback(cursor, count, pause, now + pause, now)
        return failure

    def refuse(self, path: str, now: float) -> Setback:
        """Like `fail`, for an acknowledgement that the server has refused."""
        failure = self.fail(path, self._unconfirmed[path].start, now)
        if failure.count >= _MAX_REFUSALS:
            del self._unconfirmed[path]
        return failure

    def forget_failure(self, path: str) -> None:
        """For a stream that has nothing left to try."""
        self._failures.pop(path, None)

    def finish(self, path: str, start: str, end: str, now: float) -> None:
        """Records that the work between two offsets is done."""
        earlier = self._unconfirmed.get(path)
        self._unconfirmed[path] = _Unconfirmed(earlier.start if earlier else start, end, now)

    def unconfirmed(self, path: str) -> str | None:
        """The offset up to which the work is done, unless the server has confirmed it."""
        done = self._unconfirmed.get(path)
        return done.end if done else None

    def confirm(self, path: str, offset: str) -> None:
        """Records that the server has moved a cursor."""
        if (failure := self._failures.get(path)) and failure.cursor < offset:
            del self._failures[path]
        done = self._unconfirmed[path]
        done.start = offset
        if done.end == offset:
            del self._unconfirmed[path]
