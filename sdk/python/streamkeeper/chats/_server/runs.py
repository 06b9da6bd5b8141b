"""The stream of a run: its creation, its events, its closing and its deletion."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Literal

from ..._answers.errors import AnswerError
from ..._answers.events import CONTENT_TYPE, OPENING, Splitter, ending_of, last_event
from ..._answers.store.stream import MISSING, Incarnation, Page
from .._json import is_deeper, parse
from .._metadata import metadata_of
from .._records import Record
from .._types import Ending
from .address import Address
from .log import find, read_all, request, tail_of

EarlyEnding = Literal["stopped", "failed", "interrupted"]

_MAX_EVENT_DEPTH = 200
"""A deeper event stays text: its message could exceed the recursion limit in each later turn."""
_ENDINGS: dict[str, Ending] = {"stopped": "stopped", "interrupted": "interrupted"}


class StoredRun:
    """The events of a run. `how` is its ending, once it has ended."""

    def __init__(self, incarnation: Incarnation, pages: list[Page]) -> None:
        self.incarnation = incarnation
        self.is_closed = pages[-1].closed
        self.has_ended = self.is_closed
        """A run has also ended if the server has refused its last block."""
        self.is_empty = True
        self.texts: list[str] = []
        """The data of each event."""
        self.how: Ending = "done"
        self._splitter = Splitter()
        for page in pages:
            self.push(page.data)

    @property
    def events(self) -> list[Any]:
        """The events so far."""
        return [_event_of(text) for text in self.texts]

    @property
    def metadata(self) -> Any:
        """The metadata of the events so far."""
        return metadata_in(self.texts)

    def give_up(self, how: EarlyEnding) -> None:
        """Treats an open run as ended. The end record then decides, and not the closing."""
        if not self.has_ended:
            self.how = how
        self.has_ended = True

    def push(self, data: bytes) -> None:
        """Adds the next bytes of the stream."""
        self.is_empty = self.is_empty and not data
        for block in self._splitter.feed(data):
            if self.how != "done":
                return
            if block.startswith(b"data: ") and block != b"data: [DONE]\n\n":
                self.texts.append(block[6:-2].decode(errors="replace"))
            elif code := ending_of(block):
                self.how = _ENDINGS.get(code, "failed")


def metadata_in(texts: Iterable[str], earlier: object = None) -> Any:
    """Adds the metadata in the data of events. Nearly all are tokens, which are not parsed."""
    return metadata_of((_event_of(text) for text in texts if '"messageMetadata"' in text), earlier)


def json_of(text: str) -> str:
    """The event of a text as JSON. Nearly always that is the text itself."""
    return json.dumps(text) if _event_of(text) is text else text


def _event_of(text: str) -> Any:
    try:
        event = parse(text)
    except (ValueError, RecursionError):
        return text
    return (
        text if len(text) > 2 * _MAX_EVENT_DEPTH and is_deeper(event, _MAX_EVENT_DEPTH) else event
    )


def now() -> int:
    """Milliseconds since 1970."""
    return time.time_ns() // 1_000_000


def is_overdue(turn: Record) -> bool:
    """Whether the time for a writer to begin has passed."""
    return bool(now() > turn["at"] + turn["wait"])


async def read_run(chat: Address, id: str) -> StoredRun | None:
    """The stored part of a run, unless it is deleted."""
    pages = await read_all(chat.run(id))
    return StoredRun(tail_of(chat.run(id), pages), pages) if pages else None


async def create_run(chat: Address, id: str) -> Incarnation | None:
    """The id is random, so an existing stream is that of a request whose response was lost."""
    stream = chat.run(id)
    return await stream.create(CONTENT_TYPE, chat.settings.run_ttl) or await find(stream)


async def open_run(run: Incarnation) -> Incarnation | None:
    """Tries once to append the opening block to a new run. Returns the run after it, or `None` if
    the writer must open the run.
    """
    headers = {"content-type": CONTENT_TYPE}
    try:
        reply = await run.stream.request(
            "POST", 0, headers=headers, incarnation=run.id, body=OPENING
        )
    except AnswerError:
        return None
    return replace(run, offset=reply.headers["stream-next-offset"])


async def delete_run(chat: Address, id: str | None) -> None:
    """Deletes a run, if there is one."""
    if id:
        await request(chat.run(id), "DELETE", accept=MISSING)


async def close_run(
    incarnation: Incarnation, how: EarlyEnding, tail: str | None = None
) -> bool | AnswerError:
    """Closes a run, unless it is closed or no longer ends at `tail`. Returns whether it did.

    The server's refusal is returned too: a full run cannot take its last block, and must still end.
    """
    try:
        return await incarnation.close(last_event(how, "plain"), tail=tail)
    except AnswerError as refusal:
        return refusal


async def end_run(
    chat: Address, turn: Record, run: StoredRun, how: EarlyEnding
) -> StoredRun | None:
    """Ends a run, unless it has received data since it was read. Returns its state afterwards."""
    if not isinstance(await close_run(run.incarnation, how, run.incarnation.offset), AnswerError):
        return await read_run(chat, turn["run"])
    run.give_up(how)
    return run


async def inspect_run(chat: Address, turn: Record) -> StoredRun | None:
    """Reads the run of a turn, and ends it first if its writer is dead."""
    run = await read_run(chat, turn["run"])
    if not run or run.has_ended:
        return run
    is_dead = is_overdue(turn) if run.is_empty else await _is_abandoned(chat, turn)
    return await end_run(chat, turn, run, "interrupted") if is_dead else run


async def _is_abandoned(chat: Address, turn: Record) -> bool:
    """Whether a run has been silent for so long that even a writer which waits for the server has
    given up.
    """
    since = time.time() - chat.options.dead_after - chat.options.retry_timeout
    if turn["at"] > 1000 * since:
        return False
    offset = f"@{datetime.fromtimestamp(since, UTC):%Y-%m-%dT%H:%M:%SZ}"
    return not any(page.data for page in await read_all(chat.run(turn["run"]), offset))
