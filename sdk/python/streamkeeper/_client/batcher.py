"""One request for the waiting appends of many streams.

A batch is only a quick first attempt. An entry that does not succeed is repeated by its owner as a
single request, which has all the rules for errors. Frequent batches are lines of a live batch.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from typing import Protocol
from weakref import WeakValueDictionary

from .batch_rules import has_enough, pause_of, verdict_of
from .credentials import Access
from .failure import Failure
from .live import Result as Result
from .live import results_in
from .live_route import LiveRoute
from .responses import LIMIT_SECONDS, Request
from .tasks import spawn

_FULL_BYTES = 1 << 18
"""A request ends with the entry that reaches this size. JSON makes the text of that entry at most
six times as long, so the request passes the 1 MB that nginx allows.
"""
_MAX_ENTRIES = 1000
_IN_FLIGHT = 4
"""Shared requests in flight. Beyond them entries wait, so requests grow under overload. Urgent ones
may double it.
"""
_LINE_WEIGHT = 1 / 8
"""The part of a request as which a line of a live batch counts among those."""
_PACE_SECONDS = 0.012
"""Longest wait of an entry for others. A request costs more processor time than ten events do."""
_LINGER_SECONDS = 0.003
"""Enough for the tokens of other answers, which a model server makes in step."""
_REQUEST_SECONDS = 0.002
"""About the time that a request costs the process, with room for its other work."""
_REFUSED_SECONDS = 5.0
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


class Batcher:
    """Sends the entries of one event loop, server and credential."""

    def __init__(self, access: Access, url: str, limit: float) -> None:
        self._access = access
        self._url = url
        self._limit = limit
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[Member] = deque()
        self._live = LiveRoute(access, url, limit)
        self._in_flight = 0.0
        self._is_urgent = False
        self._is_due = False
        """Whether the entries leave in the next turn of the loop."""
        self._timer: asyncio.Handle | None = None
        """Set from the start of a pause until the entries leave."""
        self._after_pause: deque[Callable[[], None]] = deque()
        self._sent_at = -math.inf
        self._was_shared = False
        self._refused_until = 0.0
        self._full_bytes = _FULL_BYTES
        self._credential = (url, access.identity)
        self._remembers_proof = False
        self.is_proven = False
        """Whether the last append with this credential was stored."""
        self._answers = 0

    @property
    def is_usable(self) -> bool:
        """Whether batches are worth a try."""
        return not self._refused_until or time.monotonic() >= self._refused_until

    @property
    def max_entry_bytes(self) -> int:
        """Larger appends are sent alone."""
        return self._full_bytes // 8

    def join(self) -> None:
        """Notes an answer, whose client receives a token only after it is stored."""
        self._answers += 1

    def remember_proof(self) -> None:
        """Accepts the proof of writers that have ended, and keeps it for later ones."""
        self._remembers_proof = True
        self.is_proven = time.monotonic() < _proofs.pop(self._credential, 0) or self.is_proven

    def leave(self) -> None:
        """Notes the end of an answer."""
        self._answers -= 1
        _proofs.pop(self._credential, None)
        if len(_proofs) >= _MAX_PROOFS:
            _proofs.clear()
        if self._remembers_proof and self.is_proven:
            _proofs[self._credential] = time.monotonic() + _PROOF_SECONDS

    def submit(self, member: Member, is_urgent: bool = False) -> None:
        """Asks the member for its entry when the next request leaves."""
        if is_urgent:
            self._waiting.appendleft(member)
            self._is_urgent = True
        else:
            self._waiting.append(member)
        if is_urgent or not self._timer or has_enough(len(self._waiting), self._answers):
            self._schedule()

    def call_after_pause(self, callback: Callable[[], None]) -> bool:
        """If a batch waits for its time, calls a function just before it leaves. So other threads
        need not wake the loop for each entry. After `False`, the call is late or never happens.
        """
        if not self._timer:
            return False
        # In this order, either `_depart` sees the function, or the test sees the end of the pause.
        self._after_pause.append(callback)
        return self._timer is not None

    def hurry(self) -> None:
        """Lets the entries that wait for others leave now."""
        if self._waiting:
            self._is_urgent = True
            self._schedule()

    def _schedule(self) -> None:
        limit = 2 * _IN_FLIGHT if self._is_urgent else _IN_FLIGHT
        if self._is_due or not self._waiting or self._in_flight >= limit:
            return
        pause = self._pause()
        if pause <= 0:
            self._is_due = True
            if self._timer:
                self._timer.cancel()
            self._loop.call_soon(self._depart)
        elif not self._timer:
            self._timer = self._loop.call_later(pause, self._depart)

    def _pause(self) -> float:
        now = time.monotonic()
        return pause_of(
            waiting=len(self._waiting),
            is_urgent=self._is_urgent,
            answers=self._answers,
            idle=now - self._sent_at,
            was_shared=self._was_shared,
            load=self._live.load_at(now),
            round_time=_REQUEST_SECONDS * len(_batchers),
            pace=_PACE_SECONDS,
            linger=_LINGER_SECONDS,
        )

    def _depart(self) -> None:
        self._is_due = True
        self._timer = None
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
            self._sent_at = time.monotonic()
            self._was_shared = len(members) > 1
            self._send(members, ",".join(entries))
        self._is_urgent = bool(self._waiting)
        self._is_due = False
        self._schedule()

    def _send(self, members: list[Member], entries: str) -> None:
        def answered(results: list[Result] | None) -> None:
            self._in_flight -= _LINE_WEIGHT
            if results is None:
                self._request(members, entries)
            else:
                self._arrive(members, results)

        if live := self._live.use(self._sent_at, len(members)):
            self._in_flight += _LINE_WEIGHT
            live.send(entries, len(members), answered)
        else:
            self._request(members, entries)

    def _request(self, members: list[Member], entries: str) -> None:
        def ended(request: asyncio.Task[list[Result]]) -> None:
            self._in_flight -= 1
            has_failed = request.cancelled() or request.exception()
            self._arrive(members, [{}] * len(members) if has_failed else request.result())

        self._in_flight += 1
        body = f'{{"entries":[{entries}]}}'.encode()
        spawn(self._post(body, len(members))).add_done_callback(ended)

    async def _post(self, body: bytes, count: int) -> list[Result]:
        headers = {"content-type": "application/json"}
        wanted = Request("POST", self._url, headers, body, result="results", limit=self._limit)
        try:
            reply = await self._live.attempt(wanted)
        except Failure as failure:
            self._learn_from(failure, len(body))
            return [{"retryAfter": failure.retry_after}] * count
        if results := results_in(reply.member("results"), count):
            return results
        self._learn_from(None, len(body))
        return [{}] * count

    def _learn_from(self, failure: Failure | None, size: int) -> None:
        verdict = verdict_of(failure)
        if verdict == "too_large":
            self._full_bytes = min(self._full_bytes, size // 2)
        elif verdict == "no_route":
            self._refused_until = time.monotonic() + _REFUSED_SECONDS

    def _arrive(self, members: list[Member], results: list[Result]) -> None:
        for member, result in zip(members, results):
            member.settle(result)
        self._schedule()


_batchers: WeakValueDictionary[object, Batcher] = WeakValueDictionary()


def batcher(access: Access, url: str, limit: float = LIMIT_SECONDS) -> Batcher:
    """The batcher for these settings. It exists for as long as a writer refers to it."""
    key = (asyncio.get_running_loop(), url, access.identity, limit)
    return _batchers.get(key) or _batchers.setdefault(key, Batcher(access, url, limit))
