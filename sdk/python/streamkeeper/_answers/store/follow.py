"""Follows a stream to its end in the cheapest way: from a local writer, on one connection, or by
long-polls.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Literal
from urllib.parse import urlencode

from ..._client.events import EventParser
from ..._client.exchange import Exchange
from ..._client.failure import Failure
from ..._client.responses import Request
from .feed import Feed, feed_of
from .stream import Incarnation, Page, Stream

Outcome = Literal["closed", "gone", "silent", "failed"]
"""`gone`: the offset is no longer valid. `failed`: a writer in this process could not close the
stream.
"""

_GREETING_SECONDS = 2.0
"""Time after which a connection without its first event is taken for one that a proxy buffers."""
_POLLING_SECONDS = 30.0
_POLL_PACE_SECONDS = 0.04


class Follower:
    """Passes on all data after a page. It reads no more while `on_data` waits, and `page` is its
    position.
    """

    def __init__(
        self, incarnation: Incarnation, page: Page, on_data: Callable[[bytes], Awaitable[None]]
    ) -> None:
        self.page = page
        self._stream = Stream(incarnation.stream.options, incarnation.stream.url)
        self.incarnation = incarnation.id
        self._feed = feed_of(incarnation)
        self._on_data = on_data
        self._heard_at = 0.0
        self._polls_until = 0.0

    async def run(self, max_silence: float) -> Outcome:
        """Follows until the end, or until a server that is there has had no data for so long. May
        be called again.
        """
        if self._feed and (outcome := await self._follow_writer(self._feed)):
            return outcome
        options = self._stream.options
        self._heard_at = time.monotonic()
        is_lively = True
        while not self.page.closed:
            if is_lively and self.page.up_to_date and time.monotonic() >= self._polls_until:
                await self._listen(min(1.5 * options.heartbeat, max_silence / 2))
                is_lively = False
                continue
            # This request has the rules for errors, and finds out why a connection has ended.
            retries = self._stream.retries
            began = time.monotonic()
            wait = min(options.heartbeat, max(self._heard_at + max_silence - began, 0.1))
            if not await self._read(options.retry_timeout, wait):
                return "gone"
            is_lively = bool(self.page.data)
            # While the server is away, a writer that lives is silent too.
            if is_lively or self._stream.retries != retries:
                self._heard_at = time.monotonic()
            elif not self.page.closed and time.monotonic() - self._heard_at >= max_silence:
                return "silent"
            if self.page.up_to_date and not self.page.closed:
                await asyncio.sleep(began + _POLL_PACE_SECONDS - time.monotonic())
        return "closed"

    async def _follow_writer(self, feed: Feed) -> Outcome | None:
        while not self.page.closed:
            offset = self.page.offset
            if page := feed.pages.get(offset):
                self.page = page
                await self._on_data(page.data)
            elif feed.is_live and offset >= feed.tail:
                await feed.change.wait()
            elif not await self._read(0 if feed.has_failed else self._stream.options.retry_timeout):
                return "gone"
            elif self.page.offset == offset and not self.page.closed:
                return "failed" if feed.has_failed else None
        return "closed"

    async def _read(self, retry_for: float, wait: float = 0) -> bool:
        page = await self._stream.read(
            self.page.offset, retry_for, wait=wait, cursor=self.page.cursor
        )
        # A server with an older copy of its data reports an earlier end.
        if page is None or page.offset < self.page.offset:
            return False
        self.incarnation = self.incarnation or page.incarnation
        if page.incarnation not in (None, self.incarnation):
            return False
        self.page = page
        if page.data:
            await self._on_data(page.data)
        return True

    async def _listen(self, max_silence: float) -> None:
        """Follows by server-sent events, until the connection ends or is silent."""
        before = self.page
        url = f"{self._stream.url}?{urlencode({'offset': before.offset, 'live': 'sse'})}"
        exchange = Exchange(self._stream.options)
        parser = _Pages()
        greeting = asyncio.get_running_loop().call_later(_GREETING_SECONDS, exchange.close)
        try:
            has_text = False
            with suppress(Failure):
                reply = await exchange.send(Request("GET", url, limit=max_silence, is_live=True))
                has_text = reply.status == 200 and "stream-sse-data-encoding" not in reply.headers
            while has_text and not self.page.closed:
                try:
                    if (piece := await exchange.read()) is None:
                        break
                    pages = parser.feed(piece)
                except (Failure, ValueError, LookupError):
                    break
                if pages and pages[0].offset < self.page.offset:
                    break
                for self.page in pages:
                    greeting.cancel()
                    if self.page.data:
                        await self._on_data(self.page.data)
                        self._heard_at = time.monotonic()
                if not parser.is_inside and time.monotonic() - self._heard_at >= max_silence:
                    break
        finally:
            greeting.cancel()
            exchange.close()
        if self.page is before:
            self._polls_until = time.monotonic() + _POLLING_SECONDS


class _Pages:
    """Makes pages of the server's events. Data counts only when its `control` event has arrived."""

    def __init__(self) -> None:
        self._parser = EventParser()
        self._data = b""

    @property
    def is_inside(self) -> bool:
        """Whether a page has begun to arrive."""
        return bool(self._data) or self._parser.is_inside_event

    def feed(self, piece: bytes) -> list[Page]:
        pages = []
        for event in self._parser.push(piece):
            if event.name == b"data":
                self._data += event.data
            elif event.name == b"control":
                control = json.loads(event.data.decode())
                pages.append(
                    Page(self._data, control["streamNextOffset"], bool(control.get("streamClosed")))
                )
                self._data = b""
        return pages
