"""One request for the waiting appends of many streams.

A batch is only a quick first attempt. An entry that does not succeed is repeated by its owner as a
single request, which has all the rules for errors.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Mapping
from typing import Any, Protocol
from weakref import WeakValueDictionary

from .credentials import Access
from .failure import Failure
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
"""Least time between two requests. A request costs more processor time than ten events do."""
_LINGER_SECONDS = 0.003
"""Wait for the appends of other writers, if the last request had several. They often arrive in
step, like the tokens of a model server.
"""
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

Result = Mapping[str, Any]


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
        self._requests = 0
        self._timer: asyncio.Handle | None = None
        self._next_at = 0.0
        self._linger = 0.0
        self._refused_until = 0.0
        self._full_bytes = _FULL_BYTES
        self._credential = (url, access.identity)
        self._remembers_proof = False
        self.is_proven = False
        """Whether the last append with this credential was stored."""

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

    def hurry(self) -> None:
        """Lets the entries that wait for others leave now."""
        if not self._waiting:
            return
        self._next_at = self._linger = 0
        if self._timer:
            self._timer.cancel()
            self._timer = None
        self._schedule()

    def _schedule(self) -> None:
        if self._waiting and not self._timer and self._requests < _MAX_REQUESTS:
            self._timer = self._loop.call_later(
                max(self._next_at - time.monotonic(), self._linger), self._depart
            )

    def _depart(self) -> None:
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
            self._requests += 1
            body = f'{{"entries":[{",".join(entries)}]}}'.encode()
            spawn(self._post(body, len(members))).add_done_callback(
                lambda task: self._arrive(members, task)
            )
        # With a credential for each user nothing is shared, so their number limits the rate of
        # requests.
        gap = min(max(_GAP_SECONDS, _GAP_PER_CREDENTIAL * len(_batchers)), _MAX_GAP_SECONDS)
        self._timer = None
        self._next_at = 0 if self._waiting else time.monotonic() + gap
        self._linger = _LINGER_SECONDS if len(members) > 1 and not self._waiting else 0
        self._schedule()

    async def _post(self, body: bytes, count: int) -> list[Result]:
        headers = {"content-type": "application/json"}
        wanted = Request("POST", self._url, headers, body, result="results", limit=self._limit)
        reply: Reply | None
        try:
            reply = await attempt(self._access, wanted)
        except Failure as failure:
            reply = failure.reply
        else:
            results = reply.member("results")
            if (
                isinstance(results, list)
                and len(results) == count
                and all(type(each) is dict for each in results)
            ):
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

    def _arrive(self, members: list[Member], request: asyncio.Task[list[Result]]) -> None:
        self._requests -= 1
        results = (
            [{}] * len(members) if request.cancelled() or request.exception() else request.result()
        )
        for member, result in zip(members, results):
            member.settle(result)
        self._schedule()


_batchers: WeakValueDictionary[object, Batcher] = WeakValueDictionary()


def batcher(access: Access, url: str, limit: float = LIMIT_SECONDS) -> Batcher:
    """The batcher for these settings. It exists for as long as a writer refers to it."""
    key = (asyncio.get_running_loop(), url, access.identity, limit)
    return _batchers.get(key) or _batchers.setdefault(key, Batcher(access, url, limit))
