"""The loop of a worker: waits for a wake, claims, works, and ends the lease."""

from __future__ import annotations

import asyncio
import time
from contextlib import aclosing, suppress

from ..._client.failure import Failure
from ..._client.retry import ENDLESS, Retries, retry
from .._callbacks import StatusReporter
from .._errors import stream_error
from .claim import Claim
from .lease import Lease
from .subscription import SubscriptionClient
from .unfinished import Unfinished
from .values import Handler, Settings

# The times for which a worker keeps a lease without working. The longest is also the time that new
# work can wait beside a failing stream.
_FIRST_HOLD_SECONDS = 0.05
_LONGEST_HOLD_SECONDS = 1.0

_STOP_SECONDS = 5.0
"""The time that a stopped worker waits for the server."""

_POLL_SECONDS = 0.1
"""An event loop cannot wait for the event of another thread."""


class Run:
    def __init__(self, client: SubscriptionClient, handler: Handler, settings: Settings) -> None:
        self._client = client
        self._handler = handler
        self._settings = settings
        self._unfinished = Unfinished(settings.retry_pause)
        self._retries = Retries(ENDLESS)
        self._status = StatusReporter(settings.on_status)
        self._to_create = settings.create
        """A subscription that is deleted later stays deleted."""
        self._hold_seconds = _FIRST_HOLD_SECONDS
        self._claiming: asyncio.Future[Claim | None] | None = None
        """The current claim. It outlives a cancellation, so that its work can be released."""

    async def until_stopped(self) -> None:
        """Stops in order, also when it is cancelled."""
        loop = asyncio.ensure_future(self._until_refused())
        try:
            while not self._settings.is_stopped():
                await asyncio.wait([loop], timeout=_POLL_SECONDS)
                if loop.done():
                    return loop.result()
        finally:
            loop.cancel()
            await asyncio.gather(loop, return_exceptions=True)
            with suppress(Failure, TimeoutError):
                # Before Python 3.11.3, `asyncio.timeout` does not work in a cancelled task.
                await asyncio.wait_for(self._release(), _STOP_SECONDS)

    async def _release(self) -> None:
        """Acknowledges finished work, and ends the lease. If that fails, the lease expires."""
        if self._claiming and not self._claiming.cancelled() and (claim := await self._claiming):
            claim.lease.finish()
            await claim.lease.keep(claim)

    async def _until_refused(self) -> None:
        try:
            await retry(self._retries, self._follow_wakes, self._note_retry)
        except Failure as failure:
            self._claiming = None
            raise stream_error(failure) from failure.__cause__

    def _note_retry(self, failure: Failure) -> None:
        self._claiming = None
        self._status.retrying(failure)

    async def _follow_wakes(self) -> None:
        """Claims work after each wake, until the worker is stopped."""
        if self._to_create:
            await self._client.create(self._to_create)
        self._to_create = None
        # The first batch is empty, so no wake after the first claim is missed. That claim finds the
        # work of earlier wakes.
        async with aclosing(self._client.wakes(self._status.report)) as wakes:
            async for _ in wakes:
                has_more = True
                while has_more:
                    if self._settings.is_stopped():
                        return
                    has_more = await self._claim_and_work()
                    self._claiming = None
                self._retries.reset()

    async def _claim(self) -> Claim | None:
        claimed_at = time.monotonic()
        claimed = await self._client.claim(self._settings.name)
        if not claimed:
            return None
        lease = Lease(self._client, claimed, claimed_at)
        return Claim(self._client, lease, self._unfinished, self._handler, self._settings)

    async def _claim_and_work(self) -> bool:
        """Returns whether to claim again at once."""
        self._claiming = asyncio.ensure_future(self._claim())
        claim = await asyncio.shield(self._claiming)
        if not claim:
            return False
        kept = asyncio.ensure_future(claim.lease.keep(claim))
        working = asyncio.ensure_future(self._work_or_hold(claim))
        try:
            await asyncio.wait([working, kept], return_when=asyncio.FIRST_COMPLETED)
            if working.done():
                working.result()
                claim.lease.finish()
            return await kept
        finally:
            # The lease is extended until the last handler has ended.
            working.add_done_callback(lambda _: kept.cancel())
            working.cancel()
            await asyncio.gather(working, kept, return_exceptions=True)

    async def _work_or_hold(self, claim: Claim) -> None:
        await claim.work()
        if claim.has_progressed:
            self._hold_seconds = _FIRST_HOLD_SECONDS
            self._retries.reset()
            return
        # The server wakes all workers as soon as the lease ends, so they would spin.
        next_retry = self._unfinished.next_retry(claim.lease.items) - time.monotonic()
        await asyncio.sleep(min(next_retry, self._hold_seconds))
        self._hold_seconds = min(2 * self._hold_seconds, _LONGEST_HOLD_SECONDS)
