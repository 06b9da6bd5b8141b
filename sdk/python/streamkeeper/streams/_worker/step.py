"""One attempt at one batch."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from .._writer.appends import Appends
from .._writer.fenced import FencedWriters
from .causes import shortened, text_of

_MAX_ERROR_BYTES = 256

Result = dict[str, Any]
"""A member of `results` in a request."""


class Grant(NamedTuple):
    """A new hold, as the server describes it."""

    fence: int
    stream: str
    offset: str
    attempt: int
    producer: str
    page: dict[str, Any] | None
    """The batch, if the server has saved the worker a read."""
    removed: str | None
    """The end of data that no longer exists."""
    others: int


class Step:
    """The worker's event loop creates and aborts it. A task or a thread performs it."""

    def __init__(self, grant: Grant, granted_at: float) -> None:
        self.grant = grant
        self.granted_at = granted_at
        self.result: Result = {"fence": grant.fence}
        """Unless the step replaces it, it returns the hold."""
        self.offset = grant.offset
        """The offset after the batch, once that is read."""
        self.began_at: float | None = None
        """When the handler was called."""
        self.seconds = math.inf
        """The time that the handler has taken, if it has succeeded."""
        self.pause: float | None = None
        """The seconds by which the handler has deferred its batch."""
        self.is_aborted = False
        self.aborted_at = math.inf
        self.timeout_error: TimeoutError | None = None
        """Set before the abort, if the time limit is its reason."""
        self.appends = Appends()
        self.has_ended = False
        self._on_abort: list[Callable[[], object]] = []
        # Most steps need neither, and each would cost a tenth of a quick step. Threads that create
        # one at the same time all use the first.
        self._lost: list[threading.Event] = []
        self._writers: list[FencedWriters] = []

    @property
    def lost(self) -> threading.Event:
        if not self._lost:
            self._lost.append(threading.Event())
            self.on_abort(self._lost[0].set)
        return self._lost[0]

    @property
    def writers(self) -> FencedWriters | None:
        return self._writers[0] if self._writers else None

    def adopt(self, writers: FencedWriters) -> FencedWriters:
        """Returns the writers of this step, which end with it."""
        self._writers.append(writers)
        if self.is_aborted or self.has_ended:
            self._writers[0].abandon()
        return self._writers[0]

    def begin(self, offset: str) -> None:
        """Notes that the handler is called. If its hold is returned now, the message may have
        caused that, so the stream must join the end of the queue.
        """
        self.offset = offset
        self.began_at = time.monotonic()
        self.result = {"fence": self.grant.fence, "begun": True}

    def decide(self, **members: str | int) -> None:
        self.result = {"fence": self.grant.fence, **members}

    def fail(self, error: Exception) -> None:
        self.decide(error=shortened(text_of(error), _MAX_ERROR_BYTES))

    def on_abort(self, callback: Callable[[], object]) -> None:
        """Calls the function at the abort, or now if that has happened. It may be called twice."""
        self._on_abort.append(callback)
        if self.is_aborted:
            callback()

    def abort(self) -> None:
        self.is_aborted = True
        self.aborted_at = time.monotonic()
        # The writers end first, so that a handler that learns of the abort can append nothing.
        if self.writers:
            self.writers.abandon()
        for callback in self._on_abort:
            callback()

    def end(self) -> None:
        self.has_ended = True
        self.appends.end()
        # They refer to this step, and to its task. Counting references now frees both.
        self._on_abort = []
        if self.writers:
            self.writers.abandon()
