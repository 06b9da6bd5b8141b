"""Keeps records short on their way to a tab.

A continuation stores its whole message. Its writer notes which part of the record is unchanged, so
any worker can omit that part without reading the history.
"""

from __future__ import annotations

from typing import Any

from ._json import is_equal, member
from ._records import Record


def with_overlap(record: Record, known: Record) -> Record:
    """Adds the member `same`, if the record repeats messages or parts of `known`.

    `known` has the messages before the record, from any index on.
    """
    if record["from"] < known["from"]:
        return record
    old = known["messages"][record["from"] - known["from"] :]
    new = record["messages"]
    messages = _common_length(old, new)
    id = _answer_id_at(new, messages)
    is_same = id is not None and id == _answer_id_at(old, messages)
    parts = _common_length(_parts_at(old, messages), _parts_at(new, messages)) if is_same else 0
    if not messages and not parts:
        return record
    return {**record, "same": {"messages": messages, "parts": parts, "length": _length(record)}}


def for_tab(record: Record, *, takes_deltas: bool, newest: int | None) -> Record:
    """A record as a tab receives it that has all earlier records."""
    short = _shorten(record) if takes_deltas else record
    is_long = newest is not None and len(short["messages"]) > newest
    return clip(record, newest) if is_long else short


def clip(record: Record, newest: int | None) -> Record:
    """Omits all but the newest messages, for a tab that loads earlier ones on demand."""
    skipped = 0 if newest is None else len(record["messages"]) - newest
    if skipped <= 0:
        return record
    messages = record["messages"][skipped:]
    return {**record, "from": record["from"] + skipped, "messages": messages, "skips": True}


def _shorten(record: Record) -> Record:
    """Omits the overlap, for a tab that has received all earlier records."""
    same = record.get("same")
    # A stored removal may have the `same` of the previous record, although it shortens the chat.
    if not same or same["length"] != _length(record):
        return record
    messages = record["messages"][same["messages"] :]
    if messages and same["parts"]:
        messages[0] = {**messages[0], "parts": _parts_at(messages, 0)[same["parts"] :]}
    return {**record, "messages": messages, "kept": same}


def _length(record: Record) -> int:
    """The number of messages in the chat after a record."""
    return int(record["from"]) + len(record["messages"])


def _answer_id_at(messages: list[Any], index: int) -> object:
    message = messages[index] if index < len(messages) else None
    return member(message, "id") if member(message, "role") == "assistant" else None


def _parts_at(messages: list[Any], index: int) -> list[Any]:
    parts = member(messages[index], "parts") if index < len(messages) else None
    return parts if isinstance(parts, list) else []


def _common_length(a: list[Any], b: list[Any]) -> int:
    differences = (index for index, pair in enumerate(zip(a, b)) if not is_equal(*pair))
    return next(differences, min(len(a), len(b)))
