"""The reader of one stream. It catches up with pages, and then listens to server-sent events. Where
events do not arrive, it long-polls.
"""

from __future__ import annotations

import json
import time
from base64 import b64decode
from collections.abc import Mapping
from typing import Literal, NamedTuple

import httpx

from .._client.events import Event
from .._client.failure import Failure
from ._content import Content, parse_messages
from ._errors import QUERY_ADVICE, Detour
from ._reader import Plan, Verdict
from ._types import Batch, Members

_FIRST_EVENT_SECONDS = 3.0
"""The server sends a first event at once. Without it in this time, a proxy holds events back."""

_POLLING_SECONDS = (5, 20, 80, 300)
"""Times with long-polls, after connections in a row with no event, or an incomplete one."""

# A page counts only when it is complete, so pages shrink on a network that breaks them.
_LEAST_PAGE_BYTES = 1 << 14
_FIRST_PAGE_BYTES = 1 << 20
_MOST_PAGE_BYTES = 1 << 22

_EXACT_EVENTS = "text/event-stream; encoding=base64"
"""Events change the line endings of text, unless they carry it as base64."""

_UNFILTERED = (
    "the response is not filtered by `where`, or lacks the header Stream-Filtered. "
    f"{QUERY_ADVICE}, and returns that header"
)


class _Position(NamedTuple):
    offset: str
    cursor: str | None
    is_up_to_date: bool
    is_closed: bool


def _is_relative(offset: str) -> bool:
    """Whether an offset names no place in a particular stream."""
    return offset == "-1" or offset.startswith(("now", "@", "message:"))


class OneStream:
    def __init__(self, offset: str, waits_for_stream: bool) -> None:
        self.offset = offset
        self.is_finished = False
        self._waits_for_stream = waits_for_stream
        self._mode: Literal["page", "long-poll", "sse", "look-back"] = "page"
        self._content = Content("")
        self._cursor: str | None = None
        self._received = ""
        """The last offset from the server."""
        self._has_filter = False
        self._is_behind = True
        self._has_told_up_to_date = False
        self._page_bytes = _FIRST_PAGE_BYTES
        self._polls_until = 0.0
        self._misses = 0
        self._has_event = False
        self._pending: list[bytes] = []
        """The data events since the last control event."""
        self._look_back: Literal["possible", "due", "past"] = "possible"
        """A stored offset may lie inside a character. If the first text shows that, the reader
        looks back for the beginning of that character.
        """

    def prepare(self, query: httpx.QueryParams, idle_seconds: float) -> Plan:
        self.offset = self.offset or query.get("offset") or "-1"
        query = query.set("offset", self.offset).remove("live")
        self._has_filter = "where" in query
        if self._look_back == "due":
            self._mode = "look-back"
            # At most three bytes are missing, and each may be a message.
            return Plan(query.set("offset", f"{self.offset}-3"), idle_seconds)
        # Small pages would fold less.
        if "page-size" not in query and "fold" not in query:
            query = query.set("page-size", self._page_bytes)
        if self._is_behind:
            self._mode = "page"
            return Plan(query, idle_seconds)
        self._mode = "long-poll" if time.monotonic() < self._polls_until else "sse"
        query = query.set("live", self._mode)
        if self._cursor:
            query = query.set("cursor", self._cursor)
        if self._mode == "long-poll":
            return Plan(query.set("timeout", f"{idle_seconds / 2:.3f}"), idle_seconds, is_live=True)
        self._has_event = False
        self._pending = []
        first_byte_seconds = min(_FIRST_EVENT_SECONDS, idle_seconds)
        return Plan(query, first_byte_seconds, is_live=True, has_events=True, accept=_EXACT_EVENTS)

    def begin_events(self, headers: Mapping[str, str]) -> None:
        self._check_filter(headers)
        if not self._content.is_json and "stream-sse-data-encoding" not in headers:
            raise Detour

    def take_page(self, headers: Mapping[str, str], body: bytes) -> Batch | None:
        if self._mode == "sse":
            raise Detour
        self._check_filter(headers)
        if self._mode == "look-back":
            self._content.decode(body, is_last=False)
            self._look_back = "past"
            return None
        if not self._content.type:
            self._content = Content(headers.get("content-type", ""))
        position = _Position(
            headers["stream-next-offset"],
            headers.get("stream-cursor"),
            headers.get("stream-up-to-date") == "true",
            headers.get("stream-closed") == "true",
        )
        data = self._decode(body, position)
        has_data = bool(data["messages"] if self._content.is_json else body)
        # The server names the start of a page only if it has read from the beginning.
        is_from_earlier = "stream-earliest-offset" in headers and self.offset != "-1"
        if has_data and (position.offset == self.offset or is_from_earlier):
            raise Failure("refused", f"the response repeats earlier data. {QUERY_ADVICE}")
        batch = self._advance(data, position)
        if not position.is_up_to_date:
            self._page_bytes = min(2 * self._page_bytes, _MOST_PAGE_BYTES)
        return batch

    def take_event(self, event: Event) -> Batch | None:
        self._has_event = True
        if event.name == b"data":
            self._pending.append(event.data)
        if event.name != b"control":
            return None
        control = json.loads(event.data.decode())
        position = _Position(
            control["streamNextOffset"],
            control.get("streamCursor"),
            control.get("upToDate") is True,
            control.get("streamClosed") is True,
        )
        pending = self._pending
        self._pending = []
        data: Members
        if self._content.is_json:
            data = {"messages": [message for text in pending for message in parse_messages(text)]}
        else:
            data = self._decode(b"".join(map(b64decode, pending)), position)
        return self._advance(data, position)

    def end(
        self, failure: Failure | Detour | None, has_response: bool, is_inside_event: bool
    ) -> Verdict:
        error = failure if isinstance(failure, Failure) else None
        if self._mode == "look-back" and error and error.status in (400, 410):
            self._look_back = "past"
            return Verdict(Detour())
        is_miss = self._mode == "sse" and (not self._has_event or is_inside_event)
        if is_miss:
            self._misses = min(self._misses + 1, len(_POLLING_SECONDS))
            self._polls_until = time.monotonic() + _POLLING_SECONDS[self._misses - 1]
        elif self._mode == "sse":
            self._misses = 0
        elif has_response and error and not error.status:
            self._page_bytes = max(self._page_bytes >> 3, _LEAST_PAGE_BYTES)
        if failure:
            # A page is answered at once, so it shows soonest that the server is back.
            self._is_behind = True
        if is_miss and error and (not error.status or error.code == "refused"):
            # If more than the events has failed, that page fails too.
            return Verdict(Detour())
        return self._missing(error) if error and error.code == "not_found" else Verdict(failure)

    def _check_filter(self, headers: Mapping[str, str]) -> None:
        """A proxy may drop the filter, and other servers ignore it."""
        if self._has_filter and "stream-filtered" not in headers:
            raise Failure("refused", _UNFILTERED)

    def _missing(self, error: Failure) -> Verdict:
        if not _is_relative(self.offset):
            return Verdict(error.restated("deleted"))
        if self._waits_for_stream and self.offset.startswith("now"):
            # All messages of the future stream are new.
            self.offset = "-1"
        return Verdict(error, may_retry=self._waits_for_stream)

    def _decode(self, data: bytes, position: _Position) -> Members:
        if self._look_back == "possible" and data:
            if self._content.begins_inside_character(data) and not _is_relative(self.offset):
                self._look_back = "due"
                raise Detour
            self._look_back = "past"
        return self._content.decode(data, position.is_closed)

    def _advance(self, data: Members, position: _Position) -> Batch | None:
        """Moves to the position after some data. Returns a batch if there is news."""
        # Other servers do not refuse the offsets of an earlier stream, but report an earlier end.
        if position.offset < self._received:
            raise Failure("replaced", f"the stream now ends before offset {self.offset}")
        is_up_to_date = position.is_up_to_date or position.is_closed
        # A page without progress must not be requested again at once.
        self._is_behind = not is_up_to_date and position.offset != self.offset
        self.offset = self._received = position.offset
        self._cursor = position.cursor or self._cursor
        self.is_finished = position.is_closed
        if not any(data.values()) and (not is_up_to_date or self._has_told_up_to_date):
            return None
        self._has_told_up_to_date = is_up_to_date
        return Batch(self.offset, is_up_to_date, _members=data, _content_type=self._content.type)
