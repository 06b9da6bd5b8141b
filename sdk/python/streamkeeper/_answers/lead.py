"""The option `run_ahead`: gives the asking client the application's blocks before they are stored.

The client still follows the stream, from which it receives all other blocks and the end. A lead
ends for good at the first block that must wait, or when its client is slow or has left. So the
blocks that it has given are always the first ones of the answer.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeVar

from .._client.tasks import Change, spawn
from .errors import AnswerError
from .events import Splitter, ending_of, is_event
from .position import Diverged

T = TypeVar("T")
Deliver = Callable[[bytes], Awaitable[None]]

_MUST_WAIT = re.compile(
    rb"\n(?:id[:\n]|data: ?\[DONE\])"
    rb'|"(?:sequence_number"|type": ?"(?:finish|message_stop|RUN_FINISHED)")'
)
"""Events that a client receives only when they are stored.

A client that reconnects with the application's own id or sequence number cannot show that it is
ahead. And a client that sees the final event of its format relies on the stored answer.
"""
_LEAD_BYTES = 1 << 20
"""Unread bytes at which a client stops running ahead, and follows the stream at its own pace."""


class Lead:
    """The writer calls `add`. The reader calls `run`."""

    def __init__(self, on_end: Callable[[], object]) -> None:
        self._unread = bytearray()
        self._change = Change()
        self._on_end = on_end
        self._is_on = True
        self._splitter = Splitter()
        self._unstored: deque[bytes] = deque()
        """The given blocks that the stream has not shown yet. The writer's queue limits them."""

    @property
    def is_client_ahead(self) -> bool:
        """Whether the client has text that the stream has not reached."""
        return any(map(is_event, self._unstored))

    def add(self, block: bytes, event: bytes = b"") -> None:
        """Takes a block as it will be stored, and the same block as a client parses it."""
        if not self._is_on:
            return
        if len(self._unread) > _LEAD_BYTES or _MUST_WAIT.search(b"\n" + event):
            self.end()
            return
        self._unstored.append(block)
        self._unread += block
        self._change.notify()

    def end(self) -> None:
        """Makes all later blocks wait for their storage."""
        if self._is_on:
            self._is_on = False
            self._on_end()

    async def run(self, follow: Callable[[Deliver], Awaitable[T]], show: Deliver) -> T:
        """Follows the stream, and shows each block once, from the writer or from the stream."""
        lock = asyncio.Lock()

        async def show_next(stored: bytes = b"") -> None:
            async with lock:
                blocks = bytes(self._unread) + stored
                self._unread.clear()
                await show(blocks)

        async def show_unread() -> None:
            while True:
                await (show_next() if self._unread else self._change.wait())

        async def show_stored(data: bytes) -> None:
            if rest := self._not_given(data):
                await show_next(rest)

        # If the client has left, the last call below fails as well.
        runner = spawn(show_unread(), None)
        try:
            result = await follow(show_stored)
            self.end()
            await show_next()
            return result
        except (AnswerError, Diverged):
            # The caller sends a last event, which must follow these blocks.
            self.end()
            await show_next()
            raise
        finally:
            self.end()
            runner.cancel()

    def _not_given(self, data: bytes) -> bytes:
        """The stored blocks that were not given. Raises `Diverged`."""
        rest = []
        for block in self._splitter.feed(data):
            if self._unstored and block == self._unstored[0]:
                self._unstored.popleft()
                continue
            if is_event(block):
                if self.is_client_ahead and not ending_of(block):
                    raise Diverged
                self._unstored.clear()
                self.end()
            rest.append(block)
        return b"".join(rest)
