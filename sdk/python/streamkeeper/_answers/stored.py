"""A stored answer: reads its state, and ends it from outside its writer."""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

from .errors import AnswerError
from .events import Ending, Reason, Splitter, ending_of, event_id, last_event
from .framing import END, END_REQUEST, NOTE, Rendering, kind_of
from .names import marker_of
from .store.stream import START, Incarnation, Page, Stream
from .values import encode

_REPLACEMENT_SECONDS = 0.5
"""Time in which a deleted answer's successor is expected."""
_WRITER_SECONDS = 2.0
"""Time beyond that of its hook in which a writer that lives closes its answer."""


class Stored:
    """An answer, by its first page."""

    def __init__(self, stream: Stream, first: Page) -> None:
        self.first = first
        self.incarnation = Incarnation(stream, first.incarnation, first.offset, first.content_type)
        self.note: dict[str, Any] = {}
        if first.data.startswith(NOTE):
            with suppress(ValueError, TypeError):
                self.note = dict(json.loads(first.data[len(NOTE) :].partition(b"\n")[0]))

    @classmethod
    async def open(cls, stream: Stream) -> Stored | None:
        """`None` if there is no answer."""
        page = await stream.read(START, stream.options.start_timeout)
        if page and kind_of(page.content_type) != "events":
            raise AnswerError(
                "not_event_stream",
                f"{stream.url} is not an answer: its type is {page.content_type}",
            )
        return page and cls(stream, page)

    def is_last_event(self, id: str | None) -> bool:
        """Whether this is the id of a last event that has no number."""
        return id == f"{self.incarnation.id}:{END}"

    def number_ahead(self, id: str | None) -> int:
        """The number in an id of an answer with `run_ahead`, which may not be stored yet; or 0."""
        found = re.fullmatch(r"(\w+):([1-9][0-9]{0,14})", id or "")
        is_own = found and found[1] == self.incarnation.id
        return int(found[2]) if found and is_own and self.note.get("ahead") else 0

    async def has_event(self, id: str | None) -> bool:
        """Whether the package has given this id to one of the answer's events.

        The application's own ids do not count, because they may be the same in each answer.
        """
        if id is None or id.partition(":")[0] != self.incarnation.id:
            return False
        if self.is_last_event(id) or self.number_ahead(id):
            return True
        rendering = Rendering("plain", self.incarnation.id, False, False)
        async for page in self.pages():
            if id in map(event_id, rendering.feed(page.data)):
                return True
        return False

    async def end(self, ending: Ending) -> bool:
        """Closes the answer with its last event. Returns whether it was still running."""
        if self.first.closed:
            return False
        writer = self.note.get("writer")
        hook = self.note.get("hook")
        if isinstance(writer, str) and isinstance(hook, (int, float)):
            # The later epoch ends the writer's appends. It runs its hook, and then closes the
            # stream itself.
            producer = {"producer-id": writer, "producer-epoch": "1", "producer-seq": "0"}
            if not await self.incarnation.append(END_REQUEST + ending.encode() + b"\n\n", producer):
                return False
            if await self._ends_within(hook + _WRITER_SECONDS):
                return True
        rendering = Rendering(self.incarnation.stream.options.format, None, True, False)
        if not rendering.format:
            rendering.feed(self.first.data)
        return await self.incarnation.close(last_event(ending, rendering.format))

    async def has_ended(self) -> bool:
        """Whether the stream is closed."""
        if self.first.up_to_date:
            return self.first.closed
        stream = self.incarnation.stream
        tail = await stream.read("now", stream.options.start_timeout)
        return bool(tail and tail.closed)

    async def reason(self) -> Reason | None:
        """The reason why the answer has ended; `None` while it runs."""
        rendering = Rendering("plain", None, True, False)
        async for page in self.pages():
            rendering.feed(page.data)
        if page.closed and rendering.has_failure:
            return "failed"
        return rendering.ending or ("done" if page.closed else None)

    async def outcome(self) -> Reason | None:
        """Like `reason`, but also the ending that another client has asked the writer for."""
        splitter = Splitter()
        asked: Ending | None = None
        async for page in self.pages():
            for block in splitter.feed(page.data):
                ending = ending_of(block)
                if ending and not block.startswith(END_REQUEST):
                    return ending
                asked = asked or ending
        return "done" if page.closed else asked

    async def pages(self) -> AsyncIterator[Page]:
        """The pages that are stored by now."""
        yield self.first
        if not self.first.up_to_date:
            async for page in self.incarnation.stream.pages(self.first.offset):
                yield page

    async def _ends_within(self, seconds: float) -> bool:
        stream = self.incarnation.stream
        deadline = time.monotonic() + seconds
        page: Page | None = self.first
        while page and not page.closed and (left := deadline - time.monotonic()) > 0:
            page = await stream.read(
                page.offset, stream.options.start_timeout, wait=max(left, 0.01)
            )
        return not page or page.closed


def note_block(**members: object) -> bytes:
    """The first block of a stream, with the members that have a value."""
    return NOTE + encode({name: value for name, value in members.items() if value}) + b"\n\n"


async def ending_after(incarnation: Incarnation, offset: str) -> Ending | None:
    """The ending that another client has given to an answer, or has asked for. `None` if it still
    runs.
    """
    splitter = Splitter()
    blocks = []
    page = None
    async for page in incarnation.stream.pages(offset):
        blocks += splitter.feed(page.data)
    for block in blocks:
        if ending := ending_of(block):
            return ending
    if not page or not page.up_to_date:
        return await why_gone(incarnation)
    return "stopped" if page.closed else None


async def why_gone(incarnation: Incarnation) -> Ending:
    """The reason why an offset of this answer is no longer valid."""
    stream = incarnation.stream
    for pause in (0, _REPLACEMENT_SECONDS):
        await asyncio.sleep(pause)
        if now := await stream.find(stream.options.retry_timeout):
            if not now.id or now.id != incarnation.id:
                return "replaced"
            message = (
                f"GET {stream.url}: the server has lost the end of this answer, "
                "as it does in a restore"
            )
            stream.options.report(AnswerError("refused", message, 410))
            return "failed"
        # The name is free for a moment while a waiting question takes it.
        with suppress(AnswerError):
            if not pause and await marker_of(stream).find(0):
                return "replaced"
    return "lost"


async def text_of(incarnation: Incarnation) -> str:
    """All that the application has written to this answer."""
    splitter = Splitter()
    rendering = Rendering("plain", None, True, False)
    pieces = []
    async for page in incarnation.stream.pages(incarnation.offset):
        for block in splitter.feed(page.data):
            shown = rendering.feed(block)
            if not rendering.ending:
                pieces += shown
        if page.up_to_date:
            break
    else:
        raise AnswerError("refused", f"GET {incarnation.stream.url}: the answer was deleted", 404)
    return b"".join(pieces).decode(errors="replace")
