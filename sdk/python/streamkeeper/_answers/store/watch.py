"""Notices that another client has changed the stream of a silent writer. A busy one learns that
from its appends.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable

from ..._client.batcher import Batcher, Result
from ..._client.tasks import spawn
from ..errors import AnswerError
from .stream import MISSING, Incarnation

_SLOW_SECONDS = 0.3
_REST_FACTOR = 10
"""A response that is later than `_SLOW_SECONDS` delays the next entry, which leaves a busy server
time for stops.
"""
_MAX_REST_SECONDS = 5.0
_MAX_FAILURES = 3
"""Failed entries in a row before a long-poll. One slow batch must not open a connection for each
silent answer.
"""


class Watch:
    """Asks by an entry of a batch, or else by a long-poll.

    `on_change` gets the offset at which the stream was expected to end.
    """

    def __init__(self, incarnation: Incarnation, on_change: Callable[[str], None]) -> None:
        self._incarnation = incarnation
        self._on_change = on_change
        self._tail = incarnation.offset
        self._is_asking = False
        self._failures = 0
        self._asked_at = self._rests_until = 0.0
        name = incarnation.route and incarnation.route.name
        self._entry = json.dumps({"stream": name, "incarnation": incarnation.id, "head": True})
        self._poll: asyncio.Task[None] | None = None

    def check(self, tail: str, batcher: Batcher | None) -> None:
        """Asks whether the stream is open and ends at this offset, unless a question is on its
        way.
        """
        if self._is_asking or time.monotonic() < self._rests_until:
            return
        self._is_asking = True
        self._tail = tail
        if batcher and batcher.is_usable and self._failures < _MAX_FAILURES:
            batcher.submit(self)
        else:
            # After an error the answer continues, and learns of a stop with its next append.
            self._poll = spawn(self._wait(), self._incarnation.stream.options.report)

    def end(self) -> None:
        """Ends a long-poll."""
        if self._poll:
            self._poll.cancel()

    def entry(self) -> str | None:
        self._asked_at = time.monotonic()
        return self._entry

    def settle(self, result: Result) -> None:
        status = result.get("status")
        now = time.monotonic()
        self._rests_until = now + min(
            _REST_FACTOR * (now - self._asked_at - _SLOW_SECONDS), _MAX_REST_SECONDS
        )
        self._is_asking = False
        self._failures = 0 if status in (200, 412, *MISSING) else self._failures + 1
        if not self._failures and (
            status != 200 or result.get("closed") or result.get("offset") != self._tail
        ):
            self._on_change(self._tail)

    async def _wait(self) -> None:
        options = self._incarnation.stream.options
        try:
            page = await self._incarnation.stream.read(
                self._tail, options.retry_timeout, wait=2 * options.heartbeat
            )
            if page is None or page.closed or page.data:
                self._on_change(self._tail)
        except AnswerError as error:
            if error.code != "unavailable":
                raise
        self._is_asking = False
        self._failures = 0
