"""Tabs whose chat has no log yet. A GET creates nothing, so they poll, and a claim in this event
loop wakes them.
"""

from __future__ import annotations

import asyncio

from ..._answers.store.stream import Incarnation, Stream
from .log import Log

_POLL_SECONDS = 1.0
_POLLS_PER_SECOND = 100
"""The limit for all tabs together."""

_waiting: dict[asyncio.Future[tuple[Log, Incarnation]], Stream] = {}


async def first_turn(stream: Stream) -> tuple[Log, Incarnation] | None:
    """The new log and its empty run, or `None` when it is time to poll."""
    news: asyncio.Future[tuple[Log, Incarnation]] = asyncio.get_running_loop().create_future()
    _waiting[news] = stream
    try:
        await asyncio.wait([news], timeout=max(_POLL_SECONDS, len(_waiting) / _POLLS_PER_SECOND))
        return news.result() if news.done() else None
    finally:
        del _waiting[news]


def announce(log: Log, run: Incarnation) -> None:
    """Gives the first turn of a log to the tabs that have the same credential."""
    own, loop = log.tail.stream, asyncio.get_running_loop()
    for news, stream in _waiting.copy().items():
        is_same = stream.url == own.url and stream.options.identity == own.options.identity
        if is_same and news.get_loop() is loop and not news.done():
            news.set_result((log, run))
