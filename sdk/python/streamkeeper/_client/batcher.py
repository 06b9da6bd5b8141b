"""One request for the waiting appends of many streams.

A batch is only a quick first attempt. An entry that does not succeed is repeated by its owner as a
single request, which has all the rules for errors. Frequent batches are lines of a live batch.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Protocol
from weakref import WeakValueDictionary

from .credentials import Access
from .failure import Failure
from .live import Result as Result
from .live import results_in
from .live_route import LiveRoute
from .request import attempt
from .responses import LIMIT_SECONDS, Reply, Request
from .tasks import spawn

MAX_ENTRY_BYTES = 64 << 10
"""Larger appends are sent alone. JSON makes text at most six times as long, so a request stays
below 1 MB.
"""

_FULL_BYTES = 512 << 10
_MAX_ENTRIES = 1000
_MAX_REQUESTS = 4
_GAP_SECONDS = 0.012
"""Least time between two requests, or two lines without tokens. A request costs more processor time
than ten events do, and each line needs a sync.
"""
_LINGER_SECONDS = 0.003
"""Wait for the appends of other writers, if the last request had several. They often arrive in
step, like the tokens of a model server.
"""
_MAX_LINES = 32
_TOKEN_GAP_SECONDS = 0.004
"""Least time between two lines of a live batch with the tokens of answers, if the load is high."""
_LOAD_SECONDS = 0.02
_HIGH_LOAD = 32
"""Entries in `_LOAD_SECONDS` from which on tokens share lines."""
_GAP_PER_CREDENTIAL = 0.002
_MAX_GAP_SECONDS = 0.25
_REFUSED_SECONDS = 30.0
"""Time without batches after a server or gateway has refused one."""
_PROOF_SECONDS = 60.0
"""Time for which a credential remains proven after its last writer has ended."""
_MAX_PROOFS = 1000
"""Credentials whose proof is remembered. Each user may have their own."""

_proofs: dict[object, float] = {}
"""The times until which credentials without a writer are proven."""


class Member(Protocol):
    """The owner of an entry."""

    def entry(self) -> str | None:
        """The entry as JSON, with all that waits now. `None` if there is none after all."""

    def settle(self, result: Result) -> None:
        """Takes the result of the entry. It has no `status` if the whole request has failed."""


class _Load:
    """Counts the entries that have left in the current window of time, and in the one before."""

    def __init__(self) -> None:
        self._window = 0
        self._current = 0
        self._previous = 0

    def is_high_after(self, count: int, now: float) -> bool:
        window = int(now / _LOAD_SECONDS)
        if window != self._window:
            self._previous = self._current if window == self._window + 1 else 0
            self._current = 0
            self._window = window
        self._current += count
        return max(self._previous, self._current) >= _HIGH_LOAD


class Batcher:
    """Sends the entries of one event loop, server and credential."""

    def __init__(self, access: Access, url: str, limit: float) -> None:
        self._access = access
        self._url = url
        self._limit = limit
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[Member] = deque()
        self._live = LiveRoute(access, url, limit)
        self._load = _Load()
        self._in_flight = 0
        self._max_in_flight = _MAX_REQUESTS
        self._timer: asyncio.Handle | None = None
        self._is_pausing = False
        """Whether the timer waits for a later time, and not only for the next turn of the loop."""
        self._after_pause: deque[Callable[[], None]] = deque()
        self._next_at = 0.0
        self._linger = 0.0
        self._refused_until = 0.0
        self._full_bytes = _FULL_BYTES
        self._credential = (url, access.identity)
        self._remembers_proof = False
        self.is_proven = False
        """Whether the last append with this credential was stored."""
        self.has_tokens = False
        """Whether an answer has joined, whose client receives a token only after it is stored."""

    @property
    def is_usable(self) -> bool:
        """Whether batches are worth a try."""
        return not self._refused_until or time.monotonic() >= self._refused_until

    def remember_proof(self) -> None:
        """Accepts the proof of writers that have ended, and keeps it for later ones."""
        self._remembers_proof = True
        self.is_proven = time.monotonic() < _proofs.pop(self._credential, 0) or self.is_proven

    def leave(self) -> None:
        """Notes the end of a writer."""
        _proofs.pop(self._credential, None)
        if len(_proofs) >= _MAX_PROOFS:
            _proofs.clear()
        if self._remembers_proof and self.is_proven:
            _proofs[self._credential] = time.monotonic() + _PROOF_SECONDS

    def submit(self, member: Member, is_urgent: bool = False) -> None:
        """Asks the member for its entry when the next request leaves."""
        self._waiting.append(member)
        if is_urgent:
            self.hurry()
        elif not self._timer:
            self._schedule()

    def call_after_pause(self, callback: Callable[[], None]) -> bool:
        """If a batch waits for its time, calls a function just before it leaves. So other threads
        need not wake the loop for each entry. After `False`, the call is late or never happens.
        """
        if not self._is_pausing:
            return False
        # In this order, either `_depart` sees the function, or the test sees the end of the pause.
        self._after_pause.append(callback)
        return self._is_pausing

    def hurry(self) -> None:
        """Lets the entries that wait for others leave now."""
        if not self._waiting:
            return
        if self._timer and self._is_pausing:
            self._timer.cancel()
            self._timer = None
        self._next_at = self._linger = 0
        self._schedule()

    def _schedule(self) -> None:
        if not self._waiting or self._timer or self._in_flight >= self._max_in_flight:
            return
        pause = max(self._next_at - time.monotonic(), self._linger)
        self._is_pausing = pause > 0
        if self._is_pausing:
            self._timer = self._loop.call_later(pause, self._depart)
        else:
            self._timer = self._loop.call_soon(self._depart)

    def _depart(self) -> None:
        self._is_pausing = False
        while self._after_pause:
            self._after_pause.popleft()()
        members: list[Member] = []
        entries = []
        size = 0
        while self._waiting and len(members) < _MAX_ENTRIES and size < self._full_bytes:
            member = self._waiting.popleft()
            if entry := member.entry():
                members.append(member)
                entries.append(entry)
                size += len(entry)
        if members:
            self._send(members, ",".join(entries))
        if self._waiting:
            self._next_at = self._linger = 0
        self._timer = None
        self._schedule()

    def _send(self, members: list[Member], entries: str) -> None:
        """Also sets the pace for the next batch."""

        def answered(results: list[Result] | None) -> None:
            if results is None:
                self._request(members, entries)
            else:
                self._arrive(members, results)

        self._in_flight += 1
        now = time.monotonic()
        if live := self._live.for_next_batch():
            live.send(entries, len(members), answered)
            self._max_in_flight = _MAX_LINES
            self._next_at = now + self._gap_after_line(len(members), now)
            self._linger = 0
            return
        self._request(members, entries)
        self._max_in_flight = _MAX_REQUESTS
        # With a credential for each user nothing is shared, so their number limits the rate of
        # requests.
        gap = min(max(_GAP_SECONDS, _GAP_PER_CREDENTIAL * len(_batchers)), _MAX_GAP_SECONDS)
        self._next_at = now + gap
        self._linger = _LINGER_SECONDS if len(members) > 1 else 0

    def _gap_after_line(self, entries: int, now: float) -> float:
        if not self.has_tokens:
            return _GAP_SECONDS
        return _TOKEN_GAP_SECONDS if self._load.is_high_after(entries, now) else 0

    def _request(self, members: list[Member], entries: str) -> None:
        def ended(request: asyncio.Task[list[Result]]) -> None:
            has_failed = request.cancelled() or request.exception()
            self._arrive(members, [{}] * len(members) if has_failed else request.result())

        body = f'{{"entries":[{entries}]}}'.encode()
        spawn(self._post(body, len(members))).add_done_callback(ended)

    async def _post(self, body: bytes, count: int) -> list[Result]:
        headers = {"content-type": "application/json"}
        wanted = Request("POST", self._url, headers, body, result="results", limit=self._limit)
        reply: Reply | None
        try:
            reply = await attempt(self._access, wanted)
        except Failure as failure:
            reply = failure.reply
        else:
            if results := results_in(reply.member("results"), count):
                return results
        if not reply:
            return [{}] * count
        self._learn_from(reply, len(body), count)
        return [{"retryAfter": reply.retry_after}] * count

    def _learn_from(self, failure: Reply, size: int, count: int) -> None:
        if failure.status == 413 and count > 1:
            self._full_bytes = size // 2
        elif failure.status not in (408, 413, 429, 500, 502, 503, 504):
            self._refused_until = time.monotonic() + _REFUSED_SECONDS

    def _arrive(self, members: list[Member], results: list[Result]) -> None:
        self._in_flight -= 1
        for member, result in zip(members, results):
            member.settle(result)
        self._schedule()


_batchers: WeakValueDictionary[object, Batcher] = WeakValueDictionary()


def batcher(access: Access, url: str, limit: float = LIMIT_SECONDS) -> Batcher:
    """The batcher for these settings. It exists for as long as a writer refers to it."""
    key = (asyncio.get_running_loop(), url, access.identity, limit)
    return _batchers.get(key) or _batchers.setdefault(key, Batcher(access, url, limit))
