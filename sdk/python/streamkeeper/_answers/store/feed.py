"""Gives acknowledged appends to the readers in the writer's event loop, so that they need not read
them back.
"""

from __future__ import annotations

import asyncio
from weakref import WeakValueDictionary

from ..._client.tasks import Change
from .stream import Incarnation, Page

_MAX_PAGES = 4
_LARGE_BYTES = 16 << 10


class Feed:
    """The newest appends to a stream. A reader that is further behind reads from the server."""

    def __init__(self, incarnation: Incarnation) -> None:
        self.tail = incarnation.offset
        self.own_tail = incarnation.offset
        """An offset before all that another client may have added to end the stream."""
        self.pages: dict[str, Page] = {}
        """By the offset before them."""
        self.change = Change()
        # A server that gives no id would accept the writer's appends for a later stream, too.
        self.is_live = incarnation.id is not None
        self.has_failed = False
        _feeds[_key(incarnation)] = self

    def publish(self, page: Page) -> None:
        """Adds an append that the server has just stored."""
        if len(page.data) > _LARGE_BYTES:
            self.pages.clear()
        elif len(self.pages) >= _MAX_PAGES:
            del self.pages[next(iter(self.pages))]
        self.pages[self.tail] = page
        self.tail = self.own_tail = page.offset
        self.change.notify()

    def skip_to(self, tail: str | None) -> None:
        """Sends readers to the server: after a repeated append, the tail may include another
        client's data.
        """
        self.tail = tail or self.tail
        self.is_live = self.is_live and tail is not None
        self.change.notify()

    def end(self, has_failed: bool) -> None:
        """Reports that the writer adds nothing more."""
        self.is_live = False
        self.has_failed = has_failed
        self.change.notify()


_feeds: WeakValueDictionary[object, Feed] = WeakValueDictionary()


def feed_of(incarnation: Incarnation) -> Feed | None:
    """The feed of a writer with the same credential in this event loop."""
    feed = _feeds.get(_key(incarnation)) if incarnation.id else None
    # An ended feed remains until it is collected, but a restore may have undone its pages.
    return feed if feed and (feed.is_live or feed.has_failed) else None


def _key(incarnation: Incarnation) -> object:
    return (
        asyncio.get_running_loop(),
        incarnation.stream.url,
        incarnation.id,
        incarnation.stream.options.identity,
    )
