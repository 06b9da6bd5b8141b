"""The work under one lease: reads each stream, calls the handler, and queues each
acknowledgement.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterator

from ..._client.failure import Failure
from .._errors import earliest_offset_of, stream_error
from .._one import OneStream
from .._types import Batch
from .lease import Lease
from .subscription import SubscriptionClient
from .unfinished import Item, Setback, Unfinished
from .values import Failed, Handler, Settings, Skipped, work_batch

_RETRIES_SECONDS = 1.0
"""The time that one claim spends on retries. New work is found only by the next claim."""


class Claim:
    def __init__(
        self,
        client: SubscriptionClient,
        lease: Lease,
        unfinished: Unfinished,
        handler: Handler,
        settings: Settings,
    ) -> None:
        self.has_progressed = False
        """Whether the work of any stream has advanced."""
        self._client = client
        self.lease = lease
        self._unfinished = unfinished
        self._handler = handler
        self._settings = settings
        self._refused: set[str] = set()
        """The streams whose acknowledgement was refused. Their later batches have to wait."""
        self._is_offline = False
        """After a read without any response, the other streams would fail as well."""
        self._is_cancelled = False
        """A handler may catch its cancellation, and return."""
        self._retries_until = math.inf

    def confirmed(self, stream: str, offset: str) -> None:
        self._unfinished.confirm(stream, offset)

    def refused(self, stream: str, failure: Failure) -> None:
        self._refused.add(stream)
        setback = self._unfinished.refuse(stream, time.monotonic())
        self._report(stream, stream_error(failure), setback)

    async def work(self) -> None:
        """Ends when no handler is running any more, even if it is cancelled."""
        due = []
        for item in self._unfinished.plan(self.lease.items, time.monotonic()):
            if done := self._unfinished.unconfirmed(item.path):
                self._advance(item.path, item.cursor, done)
            else:
                due.append(item)
        queue = iter(due)
        count = min(self._settings.concurrency, len(due))
        lanes = [asyncio.ensure_future(self._lane(queue)) for _ in range(count)]
        try:
            for lane in asyncio.as_completed(lanes):
                await lane
        finally:
            self._is_cancelled = True
            for task in lanes:
                task.cancel()
            await asyncio.gather(*lanes, return_exceptions=True)

    async def _lane(self, queue: Iterator[Item]) -> None:
        for item in queue:
            if self._may_begin(item):
                await self._work_on(item)

    @property
    def _is_interrupted(self) -> bool:
        return self._is_cancelled or self._settings.is_stopped()

    @property
    def _is_over(self) -> bool:
        return self._is_interrupted or self.lease.seconds_left <= 0

    def _may_begin(self, item: Item) -> bool:
        if self._is_over or self._is_offline:
            return False
        if not self._unfinished.has_failed(item.path):
            return True
        self._retries_until = min(self._retries_until, time.monotonic() + _RETRIES_SECONDS)
        return time.monotonic() < self._retries_until

    async def _work_on(self, item: Item) -> None:
        """Works on one stream up to its end at the time of the claim, or until it fails."""
        path, cursor, tail = item
        reader = OneStream(cursor, waits_for_stream=False)
        while not self._is_over:
            page = None
            try:
                page = await self._read(path, reader)
            except Failure as failure:
                if failure.code != "trimmed" or not (earliest := earliest_offset_of(failure)):
                    return self._unreadable(item, cursor, failure)
                # Removed data is acknowledged, or it would remain pending.
                self._settings.on_event(Skipped(path, cursor, earliest))
                reader = OneStream(earliest, waits_for_stream=False)
            if page and not await self._handle(path, cursor, page):
                return
            if reader.offset <= cursor:
                # Without this, an earlier failure would make the stream due again at once.
                return self._unfinished.forget_failure(path)
            self._advance(path, cursor, reader.offset)
            cursor = reader.offset
            if cursor >= tail or (page and page.up_to_date):
                return

    async def _handle(self, path: str, cursor: str, page: Batch) -> bool:
        """Returns whether the page is done. After an interruption, a return proves nothing: the
        handler may have caught its cancellation, or left its loop at the stop.
        """
        if self._is_over or path in self._refused:
            return False
        try:
            try:
                if page.messages or page.bytes or page.text:
                    await self._handler(path, work_batch(page, cursor))
            finally:
                # At its end, `asyncio.run` cancels all tasks in any order.
                await asyncio.sleep(0)
            return not self._is_interrupted
        except asyncio.CancelledError as cause:
            if not self._is_over:
                self._fail(path, cursor, RuntimeError(f"the handler has raised {cause!r}"))
        except Exception as error:
            self._fail(path, cursor, error)
        return False

    async def _read(self, path: str, reader: OneStream) -> Batch | None:
        """Reads one page. Waits only for a rate limit, which other streams would meet as well."""
        while True:
            try:
                return await self._client.read(path, reader)
            except Failure as failure:
                if not failure.is_rate_limit:
                    raise
                await asyncio.sleep(max(failure.retry_after, self.lease.retry_seconds))

    def _unreadable(self, item: Item, cursor: str, failure: Failure) -> None:
        self._is_offline |= not failure.own_reply
        if failure.code not in ("deleted", "replaced") or self._unfinished.has_failed(item.path):
            return self._fail(item.path, cursor, stream_error(failure))
        self._settings.on_event(Skipped(item.path, cursor, item.tail))
        # The subscription may name the stream until it learns of the deletion.
        self._unfinished.fail(item.path, cursor, time.monotonic())

    def _advance(self, path: str, start: str, offset: str) -> None:
        self.has_progressed = True
        # The record outlives this lease, in case the acknowledgement does not arrive.
        self._unfinished.finish(path, start, offset, time.monotonic())
        self.lease.acknowledge(path, offset)

    def _fail(self, path: str, cursor: str, error: Exception) -> None:
        self._report(path, error, self._unfinished.fail(path, cursor, time.monotonic()))

    def _report(self, path: str, error: Exception, setback: Setback) -> None:
        self._settings.on_event(Failed(path, error, setback.count, setback.pause))
