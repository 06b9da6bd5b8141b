"""Decides when batches travel in a live batch.

The state belongs to the process, and not to a batcher, because writers may be short-lived.
"""

from __future__ import annotations

import asyncio
import os
import time
from typing import TypeVar

from .credentials import Access
from .live import LiveBatch, Outcome

K = TypeVar("K")
V = TypeVar("V")

_OFTEN = 16
"""Batches within a second from which on a live batch is worth its connection."""
_MAX_CONNECTIONS = 64
_MAX_REMEMBERED = 1000
"""Entries of each table below. Each user may have their own credential."""

_PROBING_SECONDS = 6.0
"""A URL has one probe at a time. This outlasts one whose loop has ended without an outcome."""
_URL_PAUSES: dict[Outcome, float] = {"unsupported": 300.0, "broken": 30.0}
_CREDENTIAL_PAUSES: dict[Outcome, float] = {"denied": 300.0, "ended": 1.0}

_connections: dict[object, LiveBatch] = {}
_counts: dict[int, tuple[float, int]] = {}
"""The end of the current second, and the batches in it, by the hash of a route's key. The key
itself would keep a credential and an event loop alive.
"""
_pauses: dict[int | str, float] = {}
"""The times until which no live batch begins, by that hash or by URL."""
_probes: dict[str, float] = {}
"""The same for the URLs whose probe is on its way."""


class LiveRoute:
    """The live batches of one event loop, server and credential."""

    def __init__(self, access: Access, url: str, limit: float) -> None:
        self._access = access
        self._url = url
        self._limit = limit
        self._key = (asyncio.get_running_loop(), url, access.identity, limit)
        self._hash = hash(self._key)

    def for_next_batch(self) -> LiveBatch | None:
        """The live batch, if one is open. Otherwise it counts the batch, and may begin one."""
        live = _connections.get(self._key)
        if live and live.is_open:
            return live
        now = time.monotonic()
        if self._count(now) >= _OFTEN and self._may_begin(now):
            self._begin(now)
        return None

    def _count(self, now: float) -> int:
        end, count = _counts.get(self._hash, (0, 0))
        if now >= end:
            end, count = now + 1, 0
        _remember(_counts, self._hash, (end, count + 1))
        return count + 1

    def _may_begin(self, now: float) -> bool:
        ends = (_probes.get(self._url, 0), _pauses.get(self._url, 0), _pauses.get(self._hash, 0))
        if now < max(ends):
            return False
        # The loop of an old one may have been closed without cancelling it.
        return sum(not live.is_old for live in _connections.copy().values()) < _MAX_CONNECTIONS

    def _begin(self, now: float) -> None:
        def forget(_: object) -> None:
            if _connections.get(self._key) is live:
                _connections.pop(self._key, None)

        _remember(_probes, self._url, now + _PROBING_SECONDS)
        live = LiveBatch(self._access, self._url, self._limit, self._learn)
        live.task.add_done_callback(forget)
        _connections[self._key] = live

    def _learn(self, outcome: Outcome) -> None:
        _probes.pop(self._url, None)
        if seconds := _URL_PAUSES.get(outcome):
            _remember(_pauses, self._url, time.monotonic() + seconds)
        elif seconds := _CREDENTIAL_PAUSES.get(outcome):
            _remember(_pauses, self._hash, time.monotonic() + seconds)


def _remember(table: dict[K, V], key: K, value: V) -> None:
    if len(table) >= _MAX_REMEMBERED and key not in table:
        table.clear()
    table[key] = value


def _forget_parent() -> None:
    """The parent's loops do not run in the child, so nothing else would remove these."""
    _connections.clear()
    _probes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_parent)
