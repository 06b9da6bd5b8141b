"""Splits a response into server-sent events."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class Event(NamedTuple):
    name: bytes
    data: bytes
    id: bytes


def has_events(headers: Mapping[str, str]) -> bool:
    return headers.get("content-type", "").startswith("text/event-stream")


class EventParser:
    def __init__(self) -> None:
        self._partial_line: list[bytes] = []
        self._name = b""
        self._id = b""
        self._data: list[bytes] = []

    @property
    def is_inside_event(self) -> bool:
        """Whether the bytes so far end in the middle of an event."""
        return bool(self._partial_line or self._name or self._data)

    def push(self, piece: bytes) -> list[Event]:
        """Returns the events that end in these bytes."""
        *lines, rest = piece.split(b"\n")
        if lines and self._partial_line:
            lines[0] = b"".join([*self._partial_line, lines[0]])
            self._partial_line = []
        if rest:
            self._partial_line.append(rest)
        events = []
        for ended in lines:
            line = ended.rstrip(b"\r")
            field, _, value = line.partition(b":")
            if value.startswith(b" "):
                value = value[1:]
            if field == b"data":
                self._data.append(value)
            elif field == b"event":
                self._name = value
            elif field == b"id":
                self._id = value
            elif not line:
                if data := b"\n".join(self._data):
                    events.append(Event(self._name or b"message", data, self._id))
                self._name = b""
                self._data = []
        return events
