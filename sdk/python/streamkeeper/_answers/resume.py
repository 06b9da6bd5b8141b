"""Finds the answer that a client asks for, and its position there."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, NamedTuple

from .._client.tasks import spawn
from .errors import AnswerError
from .events import CONTENT_TYPE, OPENING, event_id, is_event, last_event, members
from .marker import find_marker, is_answered, until_unmarked
from .position import HEADER, Position
from .reader import Deliver, Reader
from .store.stream import Incarnation, Page, Stream
from .stored import Stored, why_gone


class Place(NamedTuple):
    """The parts of a request that show what its client already has."""

    last_event_id: str | None = None
    starting_after: str | None = None
    answer: str | None = None
    """The header of `resumableFetch`."""

    @property
    def is_check(self) -> bool:
        """Whether this is an idle page's check, which asks only for the answer's id and state."""
        return self.answer == "which"


async def check_headers(stream: Stream) -> dict[str, str]:
    """The reply to a check. Unlike a read, this does not renew the answer's TTL."""
    found = await stream.find(stream.options.start_timeout)
    state = "running" if found and not found.is_closed else "ended"
    return {HEADER: f"{(found and found.id) or 'none'} {state}"}


async def open_reader(stream: Stream, place: Place, skip_finished: bool = False) -> Reader | None:
    """A reader of the newest answer. A client that has a part of the present one does not wait for
    the next.
    """
    last_event_id, starting_after, answer = place
    if target := Position.parse(answer):
        return await _continue_at(target, stream)
    marker = await find_marker(stream)
    stored = await Stored.open(stream)
    if not marker or (
        stored and (is_answered(marker, stored) or await stored.has_event(last_event_id))
    ):
        return await reader_of(stored, last_event_id, starting_after, skip_finished)
    exact_type = Reader(stored.incarnation, stored.first).rendering.exact_type if stored else None

    async def open_next() -> Reader | None:
        was_silent = await until_unmarked(stream.retrying())
        found = await Stored.open(stream.retrying())
        if was_silent and (not found or (stored and found.incarnation.id == stored.incarnation.id)):
            return Reader.ended(stream, "interrupted", exact_type)
        return await reader_of(found, last_event_id, starting_after, skip_finished)

    needs_answer = stream.options.exact or exact_type or answer
    return await open_next() if needs_answer else _WaitingReader(stream, open_next)


async def _continue_at(target: Position, stream: Stream) -> Reader:
    """Continues a response for `resumableFetch`, and only with the same answer."""
    stored = await Stored.open(stream)
    if not stored:
        deleted = Incarnation(stream, target.answer, "", CONTENT_TYPE)
        return Reader.gone(stream, await why_gone(deleted))
    if stored.incarnation.id != target.answer:
        return Reader.gone(stream, "replaced")
    reader = Reader(stored.incarnation, stored.first)
    await reader.continue_at(target, stored)
    return reader


async def reader_of(
    stored: Stored | None,
    last_event_id: str | None,
    starting_after: str | None = None,
    skip_finished: bool = False,
) -> Reader | None:
    """A reader after the given event, or at the start if no stored event matches. `None` if there
    is nothing.
    """
    if stored and stored.incarnation.stream.options.exact:
        stored = await _typed(stored)
    if stored is None or stored.is_last_event(last_event_id):
        return None
    if last_event_id or starting_after:
        reader = Reader(stored.incarnation, stored.first)
        is_last_seen = (
            _has_id(last_event_id, stored, reader)
            if last_event_id
            else _has_sequence_number(starting_after)
        )
        if reader.rendering.kind == "events" and await reader.skip_through(is_last_seen):
            return None if reader.is_at_end else reader
        if not reader.rendering.exact_type and (number := stored.number_ahead(last_event_id)):
            return Reader(stored.incarnation, stored.first, ahead=number)
    return (
        None
        if skip_finished and await stored.reason() == "done"
        else Reader(stored.incarnation, stored.first)
    )


def _has_id(id: str, stored: Stored, reader: Reader) -> Callable[[bytes], bool]:
    """Counts the events, because a reader with the option `exact` does not add their ids."""
    numbers = itertools.count(1)

    def matches(piece: bytes) -> bool:
        block = piece.replace(b"\r", b"\n")
        if not is_event(block):
            return False
        added = f"{stored.incarnation.id}:{next(numbers)}"
        own = event_id(block)
        return id == (added if own is None and not reader.rendering.exact_type else own)

    return matches


def _has_sequence_number(number: str | None) -> Callable[[bytes], bool]:
    def matches(piece: bytes) -> bool:
        data = members(piece.replace(b"\r", b"\n")) or {}
        return str(data.get("sequence_number")) == number

    return matches


async def _typed(stored: Stored) -> Stored | None:
    """Waits until the writer has its response, and so the content type is known."""
    stream = stored.incarnation.stream
    page = stored.first
    options = stream.options
    while not page.closed and not (start := Reader(stored.incarnation, page).rendering).is_typed:
        deadline = time.monotonic() + options.dead_after
        retries = stream.retries
        more = await stream.read(page.offset, options.start_timeout, wait=options.dead_after)
        if more is None:
            return None
        if not more.data:
            # The server may limit the time of a long-poll.
            was_silent = time.monotonic() >= deadline and stream.retries == retries
            # A writer that was asked to end cannot send heartbeats during its hook.
            if was_silent and not start.is_ending:
                with suppress(AnswerError):
                    last = last_event("interrupted", options.format)
                    await stored.incarnation.close(last, tail=page.offset)
            break
        page = page._replace(data=page.data + more.data, offset=more.offset, closed=more.closed)
    return Stored(stream, page)


class _WaitingReader(Reader):
    """Sends headers and heartbeats while a question waits for its response, and then its answer."""

    def __init__(
        self, stream: Stream, open_next: Callable[[], Coroutine[Any, Any, Reader | None]]
    ) -> None:
        super().__init__(Incarnation(stream, None, "", CONTENT_TYPE), Page(OPENING, ""))
        self._open_next = open_next

    async def run(self, deliver: Deliver) -> None:
        try:
            reader = await self._wait(deliver)
        except AnswerError as error:
            self._options.report(error)
            reader = Reader.ended(self._incarnation.stream, "unavailable")
        if reader:
            await reader.run(deliver)

    async def _wait(self, deliver: Deliver) -> Reader | None:
        opening = spawn(self._open_next(), None)
        beat = b"".join(self._pieces)
        try:
            while not opening.done():
                if beat:
                    await deliver(beat)
                beat = self.rendering.heartbeat
                await asyncio.wait([opening], timeout=self._options.heartbeat)
        finally:
            opening.cancel()
        if (reader := opening.result()) and reader.rendering.kind != "events":
            message = (
                f"{self._incarnation.stream.url} was resumed before its type was known. "
                "Set the option exact"
            )
            raise AnswerError("not_event_stream", message)
        return reader
