"""Tabs whose chat has no log yet. A GET creates nothing, so they poll, and a claim in this event loop wakes them."""

from __future__ import annotations

import asyncio

from ..._client.stream import Stream

_POLL_SECONDS = 1.0
_POLLS_PER_SECOND = 100
"""The limit for all tabs together."""

_waiting: dict[asyncio.Future[None], str] = {}


async def until_next_poll(log: Stream) -> None:
    """Returns when the log is worth another read."""
    woken = asyncio.get_running_loop().create_future()
    _waiting[woken] = log.url
    try:
        await asyncio.wait([woken], timeout=max(_POLL_SECONDS, len(_waiting) / _POLLS_PER_SECOND))
    finally:
        del _waiting[woken]


def announce(log: Stream) -> None:
    """Reports the first turn of a log."""
    for woken, url in _waiting.copy().items():
        if url == log.url and woken.get_loop() is asyncio.get_running_loop() and not woken.done():
            woken.set_result(None)
