"""Keeps a lease. One request at a time carries the acknowledgements of all streams, and each
extends the lease. Without acknowledgements, an empty request does that three times in a period.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from itertools import islice
from typing import Protocol

from ..._client.failure import Failure
from .subscription import Claimed, SubscriptionClient, refusal_of

_MAX_ACKS = 250
"""With the longest names, these still fit into the server's limit for a body."""

_GATHER_SECONDS = 0.02
"""The time for which an acknowledgement waits for others, because each request costs a sync."""


class Listener(Protocol):
    def confirmed(self, stream: str, offset: str) -> None: ...

    def refused(self, stream: str, failure: Failure) -> None: ...


class Lease:
    def __init__(self, client: SubscriptionClient, claimed: Claimed, claimed_at: float) -> None:
        self._client = client
        self._claimed = claimed
        self.items = claimed.items
        self._period = claimed.lease_seconds
        self._extended_at = claimed_at
        """When the last confirmed request was sent. The server counts from a later time."""
        self._pending: dict[str, str] = {}
        self._has_news = asyncio.Event()
        self._finishing = asyncio.Event()
        self.retry_seconds = min(self._period / 20, 0.5)
        """The pause between attempts of a request that must succeed before the lease ends."""

    @property
    def seconds_left(self) -> float:
        """The margin leaves handlers time to end before the lease does."""
        return self._extended_at + 0.9 * self._period - time.monotonic()

    def acknowledge(self, stream: str, offset: str) -> None:
        self._pending[stream] = offset
        self._has_news.set()

    def finish(self) -> None:
        """Ends the lease with the last acknowledgements."""
        self._finishing.set()
        self._has_news.set()

    async def keep(self, listener: Listener) -> bool:
        """Runs until `finish`, and returns whether more work may be pending. Raises a `Failure`
        if the lease is lost.
        """
        limit = _MAX_ACKS
        while True:
            await self._until_due()
            if self.seconds_left <= 0:
                message = f"the lease of {self._period:g} s was not extended in time"
                raise Failure("unavailable", message)
            acks = dict(islice(self._pending.items(), limit))
            is_done = self._finishing.is_set() and len(acks) == len(self._pending)
            try:
                has_more = await self._send(acks, is_done, listener)
                if is_done:
                    return has_more
            except Failure as failure:
                refusal = refusal_of(failure)
                if refusal == "FENCED" and is_done:
                    # An attempt whose response was lost may have ended the lease.
                    return True
                if refusal == "INVALID_OFFSET" and len(acks) > 1:
                    # One offset spoils the whole request, so search for it.
                    limit = (len(acks) + 1) // 2
                elif refusal == "INVALID_OFFSET" and acks:
                    limit = _MAX_ACKS
                    [stream] = acks
                    del self._pending[stream]
                    listener.refused(stream, failure)
                elif failure.code == "unavailable" and refusal != "FENCED":
                    await asyncio.sleep(min(self.retry_seconds, self.seconds_left))
                else:
                    # An error may concern only this lease. The next claim reveals a permanent one.
                    message = f"the lease has ended. {failure}"
                    raise Failure("unavailable", message) from failure.__cause__

    async def _until_due(self) -> None:
        if not self._finishing.is_set() and not self._pending:
            self._has_news.clear()
            seconds = self._extended_at + self._period / 3 - time.monotonic()
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._has_news.wait()
        if not self._finishing.is_set() and len(self._pending) < _MAX_ACKS:
            with suppress(TimeoutError):
                async with asyncio.timeout(_GATHER_SECONDS):
                    await self._finishing.wait()

    async def _send(self, acks: dict[str, str], is_done: bool, listener: Listener) -> bool:
        sent_at = time.monotonic()
        # This leaves time for another attempt if the request hangs.
        seconds = min(self._period / 3, self.seconds_left)
        try:
            async with asyncio.timeout(seconds):
                has_more = await self._client.acknowledge(self._claimed, acks, is_done)
        except TimeoutError as cause:
            raise Failure("unavailable", "the server does not answer") from cause
        self._extended_at = sent_at
        for stream, offset in acks.items():
            if self._pending[stream] == offset:
                del self._pending[stream]
            listener.confirmed(stream, offset)
        return has_more
