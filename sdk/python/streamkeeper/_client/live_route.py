"""Decides when batches travel in a live batch: if they are frequent, and an ordinary request has
shown that no proxy lies on their way.

The state belongs to the process, and not to a batcher, because writers may be short-lived.
"""

from __future__ import annotations

import asyncio
import os
import time

from .batch_rules import LOAD_SECONDS
from .credentials import Access
from .live import ASK_FOR_PORT, LiveBatch
from .request import attempt
from .responses import Reply, Request

_OFTEN = 16
"""Batches within a second from which on a live batch is worth its connection."""
_PAUSE_SECONDS = 5.0
"""Time without another attempt, after a failure or behind a proxy."""
_MAX_CONNECTIONS = 64
_MAX_REMEMBERED = 1000
"""Entries of `_histories`. Each user may have their own credential."""


class _Rate:
    """Counts events in fixed periods."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._period = 0.0
        self._count = 0
        self._previous = 0

    def add(self, now: float, count: int) -> None:
        if (period := now // self._seconds) != self._period:
            self._previous = self._count if period == self._period + 1 else 0
            self._count = 0
            self._period = period
        self._count += count

    def at(self, now: float) -> int:
        """The count of the current period, or that of the one before it if that is higher."""
        self.add(now, 0)
        return max(self._count, self._previous)


class _History:
    def __init__(self) -> None:
        self.batches = _Rate(1.0)
        self.paused_until = 0.0

    def pause(self) -> None:
        self.paused_until = time.monotonic() + _PAUSE_SECONDS


_connections: dict[object, LiveBatch] = {}
_histories: dict[int, _History] = {}
"""By the hash of a route's key. The key itself would keep a credential and an event loop alive."""


class LiveRoute:
    """The live batches of one event loop, server and credential."""

    def __init__(self, access: Access, url: str, limit: float) -> None:
        self._access = access
        self._url = url
        self._limit = limit
        self._key = (asyncio.get_running_loop(), url, access.identity, limit)
        self._entries = _Rate(LOAD_SECONDS)
        if len(_histories) >= _MAX_REMEMBERED and hash(self._key) not in _histories:
            _histories.clear()
        self._history = _histories.setdefault(hash(self._key), _History())

    def load_at(self, now: float) -> int | None:
        """The entries of the last `LOAD_SECONDS`, if a live batch is open."""
        live = _connections.get(self._key)
        return self._entries.at(now) if live and live.takes_lines else None

    def use(self, now: float, entries: int) -> LiveBatch | None:
        """Counts entries that leave now. Returns the live batch for them, if one is open."""
        self._history.batches.add(now, 1)
        self._entries.add(now, entries)
        live = _connections.get(self._key)
        return live if live and live.is_open else None

    async def attempt(self, request: Request) -> Reply:
        """Sends an ordinary request. If a live batch is wanted, its response decides about that."""
        if not self._is_wanted():
            return await attempt(self._access, request)
        asking = request._replace(headers={**request.headers, **ASK_FOR_PORT})
        reply = await attempt(self._access, asking)
        if not reply.is_direct:
            self._history.pause()
        elif self._is_wanted():
            self._begin()
        return reply

    def _is_wanted(self) -> bool:
        now = time.monotonic()
        if now < self._history.paused_until or self._history.batches.at(now) < _OFTEN:
            return False
        # The loop of an old one may have been closed without cancelling it.
        young = [key for key, live in _connections.copy().items() if not live.is_old]
        return self._key not in young and len(young) < _MAX_CONNECTIONS

    def _begin(self) -> None:
        def forget(_: object) -> None:
            if _connections.get(self._key) is live:
                _connections.pop(self._key, None)

        live = LiveBatch(self._access, self._url, self._limit, self._history.pause)
        live.task.add_done_callback(forget)
        _connections[self._key] = live


if hasattr(os, "register_at_fork"):
    # The parent's loops do not run in the child, so nothing else would remove these.
    os.register_at_fork(after_in_child=_connections.clear)
