"""The histories that this worker has read.

An entry only shortens the next read: each use asks the server for the records after it, with the
caller's key. So a removal, a deletion or a restore by another worker is always noticed.
"""

from __future__ import annotations

import math
import threading
import time
from typing import NamedTuple

from ..._answers.store.stream import Incarnation
from .._records import Record, State

_MAX_AGE_SECONDS = 600
"""Time after which a history is read again from its start, and leaves the memory."""
_ENTRY_BYTES = 1024
"""Bytes that an entry takes besides its records."""


class History(NamedTuple):
    """The state of a chat at the end of its log."""

    tail: Incarnation
    state: State
    size: int
    """The bytes of the log."""
    read_at: float
    """The time at which the log was last read from its start."""

    @property
    def last(self) -> Record:
        """The newest record."""
        return self.state.last


class Cache:
    """Histories by the URL of their log, up to `limit` bytes of records. Threads may share it."""

    def __init__(self, limit: int) -> None:
        self.refused_bytes = math.inf
        """The smallest checkpoint that the server has refused as too large."""
        self._limit = limit
        self._bytes = 0
        self._entries: dict[str, History] = {}
        self._lock = threading.RLock()

    def get(self, url: str) -> History | None:
        """The history as it was last read."""
        with self._lock:
            self._evict()
            history = self._entries.get(url)
            return history if history and not _is_expired(history) else None

    def set(self, url: str, history: History) -> None:
        """Stores a history. The entries that were read from their start first leave first."""
        with self._lock:
            old = self._entries.get(url)
            fits = history.size + _ENTRY_BYTES <= self._limit
            if old and old.read_at == history.read_at and fits:
                self._bytes -= old.size + _ENTRY_BYTES
            else:
                self.delete(url)
            if fits:
                self._entries[url] = history
                self._bytes += history.size + _ENTRY_BYTES
                self._evict()

    def delete(self, url: str) -> None:
        """Forgets a history."""
        with self._lock:
            if history := self._entries.pop(url, None):
                self._bytes -= history.size + _ENTRY_BYTES

    def _evict(self) -> None:
        while self._entries:
            url, history = next(iter(self._entries.items()))
            if self._bytes <= self._limit and not _is_expired(history):
                return
            self.delete(url)


def _is_expired(history: History) -> bool:
    return time.monotonic() - history.read_at > _MAX_AGE_SECONDS
