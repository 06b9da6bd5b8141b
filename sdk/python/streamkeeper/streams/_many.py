"""The reader of many streams on one connection."""

from __future__ import annotations

import time
from base64 import b64decode
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import parse_qsl, urlencode

import httpx

from .._client.events import Event
from .._client.failure import Failure
from ._content import Content, parse_json, parse_marked, without_blanks
from ._errors import QUERY_ADVICE, Detour
from ._reader import Plan, Verdict
from ._types import Members, Update, Updates

_JUMPS = ("trimmed", "replaced", "deleted")
"""The statuses after which a stream does not continue where it was."""


class _Selection:
    """The streams that a query asks for."""

    def __init__(self, query: httpx.QueryParams) -> None:
        self.names = set(query.get_list("stream"))
        self.prefix: str | None = query.get("prefix", None if self.names else "")

    def has(self, name: str) -> bool:
        return name in self.names or (self.prefix is not None and name.startswith(self.prefix))


class ManyStreams:
    def __init__(self, offset: str, prefix: str | None, streams: Sequence[str] | None) -> None:
        self.offset = offset
        # The server would take an empty list for all streams.
        self.is_finished = streams is not None and not streams and prefix is None
        self._prefix = prefix
        self._streams = streams or ()
        self._selection = _Selection(httpx.QueryParams())
        self._has_told_up_to_date = False
        self._has_event = False
        self._may_be_buffered = False
        self._late_at = 0.0
        """The time after which a first event suggests a proxy that buffers."""
        self._known: dict[str, None] = {}
        """The streams that were delivered, in order."""
        self._closed: set[str] = set()
        """The streams whose last update was `closed`."""
        self._begun: dict[str, str] = {}
        """The bytes of each stream's incomplete last character, as in "226.130". An offset is the
        id of an event, followed by "~" and these entries if there are any, so that a later loop can
        complete them.
        """

    def prepare(self, query: httpx.QueryParams, idle_seconds: float) -> Plan:
        self.offset = self.offset or query.get("offset") or "-1"
        event_id, _, begun = self.offset.partition("~")
        self._begun = dict(parse_qsl(begun))
        query = query.set("offset", event_id).set("live", "sse")
        if self._prefix is not None:
            query = query.set("prefix", self._prefix)
        if self._streams:
            names = dict.fromkeys([*query.get_list("stream"), *self._streams])
            query = query.merge({"stream": list(names)})
        self._selection = _Selection(query)
        self._has_event = False
        self._late_at = time.monotonic() + idle_seconds / 2
        # There are no long-polls. A proxy that buffers passes the events on when the server ends
        # the connection, by default after a minute.
        first_byte_seconds = (2 if self._may_be_buffered else 1) * idle_seconds
        return Plan(query, first_byte_seconds, is_live=True, has_events=True)

    def begin_events(self, headers: Mapping[str, str]) -> None:
        """Each update names its own encoding."""

    def take_page(self, headers: Mapping[str, str], body: bytes) -> None:
        """The only page is the empty one which says that all streams are closed."""
        self.is_finished = True

    def take_event(self, event: Event) -> Updates | None:
        if not self._has_event:
            self._may_be_buffered = time.monotonic() > self._late_at
        self._has_event = True
        if event.name == b"control":
            raise Failure("unavailable", "this is one stream, not the base URL of a server")
        if event.name != b"message":
            return None
        if not event.id:
            raise ValueError("an event has no id")
        sent = parse_json(event.data)
        remaining = sent["deleted"]["except"] if "deleted" in sent else None
        names = [update["stream"] for update in sent["updates"]] + (remaining or [])
        if not all(map(self._selection.has, names)):
            raise Failure("refused", f"the response contains other streams. {QUERY_ADVICE}")
        updates = [] if remaining is None else self._delete_all_except(set(remaining))
        updates += map(self._take, sent["updates"], _messages_of(sent["updates"], event.data))
        self.offset = event.id.decode() + (f"~{urlencode(self._begun)}" if self._begun else "")
        is_up_to_date = sent.get("upToDate") is True
        is_named = self._selection.prefix is None
        self.is_finished = is_up_to_date and is_named and self._closed == self._selection.names
        if not updates and remaining is None and (not is_up_to_date or self._has_told_up_to_date):
            return None
        self._has_told_up_to_date = is_up_to_date
        return Updates(self.offset, is_up_to_date, updates, remaining)

    def end(
        self, failure: Failure | Detour | None, has_response: bool, is_inside_event: bool
    ) -> Verdict:
        if not self._has_event and time.monotonic() > self._late_at:
            self._may_be_buffered = True
        # Without the query, the URL of a folder is that of a stream.
        if isinstance(failure, Failure) and failure.code == "not_found":
            message = f"{failure}. The URL must be that of a server or a folder. {QUERY_ADVICE}"
            return Verdict(failure.restated("refused", message))
        return Verdict(failure)

    def _delete_all_except(self, remaining: set[str]) -> list[Update]:
        """The server cannot name the streams that were deleted between two connections."""
        gone = [stream for stream in {**self._known, **self._begun} if stream not in remaining]
        return [self._take({"stream": stream, "status": "deleted"}, []) for stream in gone]

    def _take(self, sent: dict[str, Any], messages: list[Any]) -> Update:
        stream = sent["stream"]
        status = sent.get("status")
        if status == "deleted":
            self._known.pop(stream, None)
        elif "offset" in sent:
            self._known[stream] = None
        if status != "closed":
            self._closed.discard(stream)
        elif self._selection.prefix is None:
            self._closed.add(stream)
        members = self._members_of(sent, messages)
        content_type = _content_type_of(sent, members)
        return Update(
            stream, sent.get("offset"), status, _members=members, _content_type=content_type
        )

    def _members_of(self, sent: dict[str, Any], messages: list[Any]) -> Members:
        data = b64decode(sent.get("base64", ""))
        text = self._text_of(sent, data)
        members: Members = {"messages": messages} if "messages" in sent else {}
        if text is not None:
            members["text"] = text
        if "base64" in sent:
            members["bytes"] = data
        return members

    def _text_of(self, sent: dict[str, Any], data: bytes) -> str | None:
        """Text that is not whole UTF-8 arrives as bytes with a `charset`."""
        text: str | None = sent.get("text")
        begun = self._begun.pop(sent["stream"], "")
        if begun and sent.get("status") not in _JUMPS:
            data = bytes(map(int, begun.split("."))) + data
        elif not data or "charset" not in sent:
            return text
        content = Content(f"text/plain; charset={sent.get('charset', 'utf-8')}")
        decoded = content.decode(data, is_last=bool(text) or sent.get("status") == "closed")
        if rest := content.incomplete_character:
            self._begun[sent["stream"]] = ".".join(map(str, rest))
        return decoded["text"] + (text or "") if "text" in decoded else text


def _content_type_of(sent: dict[str, Any], members: Members) -> str:
    """An update does not name the type, so this is all that its form reveals."""
    if "messages" in members:
        return "application/json"
    if "charset" in sent:
        return f"text/*; charset={sent['charset']}"
    return "text/*" if "text" in members else "neither application/json nor text/*"


def _messages_of(updates: list[Any], text: bytes) -> list[list[Any]]:
    """The messages of each update of an event, without erased ones."""
    messages = [update.get("messages", []) for update in updates]
    if all(map(all, messages)):
        return messages
    marked = [update.get("messages", []) for update in parse_marked(text)["updates"]]
    return list(map(without_blanks, messages, marked))
