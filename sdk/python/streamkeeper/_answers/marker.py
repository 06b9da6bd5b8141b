"""The marker NAME/.next of a waiting question, as stops and readers see it. claim.py writes it."""

from __future__ import annotations

import asyncio
import time

from .errors import AnswerError
from .events import CONTENT_TYPE
from .framing import kind_of
from .names import marker_of
from .store.stream import Incarnation, Stream
from .stored import Stored

_SILENCE_SECONDS = 3.0
"""A marker that vanishes after this time without a heartbeat has expired."""
_WAIT_SECONDS = 0.2
"""Pause between two looks of a waiting reader."""


def is_marker_refused(error: AnswerError) -> bool:
    """Grants, quotas or the length of a name may allow an answer, but not its marker."""
    return error.code not in ("unavailable", "unauthorized")


async def find_marker(stream: Stream) -> Incarnation | None:
    """Unlike a read, this does not keep the marker of a dead process alive."""
    try:
        marker = await marker_of(stream).find(stream.options.start_timeout)
    except AnswerError as error:
        if not is_marker_refused(error):
            raise
        return None
    return marker if marker and kind_of(marker.content_type) == "events" else None


def marker_type(writer: str | None) -> str:
    """The type of a marker names its writer, so that a HEAD shows it."""
    return f"{CONTENT_TYPE}; writer={writer}"


def is_answered(marker: Incarnation, answer: Stored) -> bool:
    """Whether a marker is left over from this answer's question.

    That happens if its deletion fails, or if its creation arrives twice.
    """
    return marker.content_type == marker_type(answer.note.get("writer"))


async def until_unmarked(stream: Stream) -> bool:
    """Waits while a question waits. Returns whether its heartbeats ended before its marker did."""
    offset = ""
    heard_at = seen_at = 0.0
    while marker := await find_marker(stream):
        seen_at = time.monotonic()
        if marker.offset != offset:
            heard_at = seen_at
        offset = marker.offset
        await asyncio.sleep(_WAIT_SECONDS)
    return seen_at - heard_at > _SILENCE_SECONDS


async def stop_marked(stream: Stream) -> tuple[bool, Stored | None]:
    """Stops the waiting question. Returns whether there was one, and the answer that has the name
    afterwards.
    """
    marker = await Stored.open(marker_of(stream)) if await find_marker(stream) else None
    was_waiting = marker is not None and await marker.end("stopped")
    # In this order, a stop finds a question that moves from its marker to its name.
    stored = await Stored.open(stream)
    if stored or not marker or not marker.incarnation.id:
        return was_waiting, stored
    # The question is taking the name, and may append before it notices the stop. If its worker has
    # died, its marker remains until it expires.
    deadline = time.monotonic() + _SILENCE_SECONDS
    while time.monotonic() < deadline and (found := await find_marker(stream)):
        if found.id != marker.incarnation.id:
            break
        await asyncio.sleep(_WAIT_SECONDS)
    return was_waiting, await Stored.open(stream)
