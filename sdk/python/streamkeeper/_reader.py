"""Reads an answer from its start or after an event, through restarts of the server, to a clear end."""

from __future__ import annotations

import asyncio
import time
from typing import AsyncIterator, Callable

from ._errors import AnswerError
from ._events import Ending, Splitter, detect, event_id, is_event, last_event, members
from ._recorder import Recorder
from ._stream import Page, Stream

_REPLACEMENT_SECONDS = 0.5
"""Time in which a deleted answer's successor is expected."""


async def open_reader(stream: Stream, last_event_id: str | None, starting_after: str | None) -> Reader | None:
    """A reader after the given event, or at the start if no stored event matches. `None` if there is nothing."""
    first = await stream.first_page()
    if first is None:
        return None

    def is_last_seen(block: bytes) -> bool:
        if last_event_id:
            return event_id(block) == last_event_id
        return str((members(block) or {}).get("sequence_number")) == starting_after

    if last_event_id or starting_after:
        reader = Reader(stream, first)
        if await reader.skip_through(is_last_seen):
            return None if reader.is_at_end else reader
    return Reader(stream, first)


class Reader:
    """One client's position in an answer. It holds one page at a time."""

    def __init__(self, stream: Stream, first: Page, recorder: Recorder | None = None) -> None:
        self.format = stream.options.format
        self._stream = stream
        self._recorder = recorder
        self._incarnation = first.incarnation
        self._splitter = Splitter()
        self._count = 0
        self._blocks: list[bytes] = []
        self._take(first)

    @classmethod
    def beside(cls, recorder: Recorder) -> Reader:
        """The reader for the request that has started the answer."""
        start = Page(b"", recorder.first_offset, incarnation=recorder.incarnation)
        return cls(Stream(recorder.stream.options, recorder.stream.url), start, recorder)

    @property
    def is_at_end(self) -> bool:
        """Whether no event follows."""
        return self._page.closed and not any(map(is_event, self._blocks))

    async def skip_through(self, is_wanted: Callable[[bytes], bool]) -> bool:
        """Moves behind a stored event. Returns whether there is one."""
        is_found = False
        while True:
            if not is_found:
                index = next((index for index, block in enumerate(self._blocks) if is_wanted(block)), None)
                is_found = index is not None
                self._blocks = [] if index is None else self._blocks[index + 1 :]
            if self._page.up_to_date or any(map(is_event, self._blocks)):
                return is_found
            page = await self._stream.read(self._page.offset, self._stream.options.start_timeout)
            if page is None:
                return False
            self._take(page)

    async def body(self) -> AsyncIterator[bytes]:
        """The rest of the answer. It always ends cleanly; an incomplete answer ends with a last event."""
        while True:
            if self._blocks:
                data, self._blocks = b"".join(self._blocks), []
                yield data
            if self._page.closed:
                return
            try:
                ending = await self._advance()
            except AnswerError as error:
                self._stream.options.on_error(error)
                ending = "unavailable"
            if ending:
                yield last_event(ending, self.format)
                return

    async def _advance(self) -> Ending | None:
        """Waits for the next page, or returns why there will be none."""
        stream, options, offset = self._stream, self._stream.options, self._page.offset
        if self._recorder and self._incarnation and (page := await self._recorder.page_after(offset)):
            self._take(page)
            return None
        # Without a last event in the stream, a reader would wait for `dead_after` to learn what is known here.
        has_failed = self._recorder is not None and self._recorder.error is not None
        silence = 0.0
        while True:
            retries, began = stream.retries, time.monotonic()
            patience = 0 if has_failed else options.retry_timeout
            wait = 0 if has_failed else min(options.heartbeat, max(options.dead_after - silence, 0.1))
            page = await stream.read(offset, patience, wait=wait, cursor=self._page.cursor)
            if page is None:
                return "replaced" if await self._has_successor() else "lost"
            self._incarnation = self._incarnation or page.incarnation
            if page.incarnation not in (None, self._incarnation):
                return "replaced"
            self._take(page)
            if page.data or page.closed:
                return None
            if has_failed:
                return "failed"
            # While the server is away, a writer that lives is silent too.
            silence = silence + time.monotonic() - began if stream.retries == retries else 0
            if silence >= options.dead_after:
                try:
                    await stream.close(last_event("interrupted", self.format), self._incarnation, tail=offset)
                except AnswerError as error:
                    if error.code != "unavailable":
                        return "interrupted"
                silence = 0

    async def _has_successor(self) -> bool:
        for pause in (0, _REPLACEMENT_SECONDS):
            await asyncio.sleep(pause)
            if await self._stream.read("now", self._stream.options.retry_timeout):
                return True
        return False

    def _take(self, page: Page) -> None:
        self._page = page
        blocks = self._splitter.feed(page.data)
        self.format = self.format or detect(blocks)
        self._blocks = [self._outgoing(block) for block in blocks]

    def _outgoing(self, block: bytes) -> bytes:
        if not is_event(block):
            # Some clients take a blank line after a comment for an event without data.
            return block[:-1]
        self._count += 1
        if event_id(block) is not None:
            return block
        return block[:-1] + f"id: {self._incarnation}:{self._count}\n\n".encode()
