"""The order of an owner's chats, as pure functions of the rows of their table.

sdk/js/src/chats/FORMAT.md describes the rows.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from ._json import Members, serialize
from ._types import ChatPage, ChatRow

Row = Members
"""`type`, `key` and `value`. Without `value` it is a deletion."""

Order = Members
"""The value of the row that begins a sorted table."""

STRIDE = 64
"""A table with fewer rows needs no order, because it is read whole."""


def cursor_of(row: Row) -> str:
    """The position of a chat in the list."""
    return f"{row['value']['at']:015} {row['key']}"


def filter_value_of(id: str) -> bytes:
    """A chat's id in a filter. Without quotes it also matches a key that is stored as a number."""
    return id.encode() if re.fullmatch(r"0|-?[1-9][0-9]{0,15}", id) else serialize(id)


def rank_of(cursor: str) -> bytes:
    """What cursors are compared by: their UTF-16 code units, as in JavaScript."""
    return cursor.encode("utf-16-be", "surrogatepass")


def chats_after(rows: Iterable[Row], after: str | None = None) -> list[Row]:
    """The rows of chats after a cursor, newest first."""
    chats = (row for row in rows if row["type"] == "chat")
    remaining = (row for row in chats if not after or rank_of(cursor_of(row)) < rank_of(after))
    return sorted(remaining, key=lambda row: rank_of(cursor_of(row)), reverse=True)


def sorted_rows(rows: list[Row], first: int, stride: int = STRIDE) -> list[Row]:
    """The rows as a compaction writes them: the order, the titles, and then the chats.

    `first` is the message number that the first row will have.
    """
    chats = chats_after(rows)
    if len(rows) < stride or not chats:
        return rows
    others = [row for row in rows if row["type"] != "chat"]
    order = {
        "first": first,
        "chats": first + 1 + len(others),
        "end": first + 1 + len(rows),
        "stride": stride,
        "cursors": [cursor_of(row) for row in chats[::stride]],
        "oldest": cursor_of(chats[-1]),
    }
    return [{"type": "order", "key": ".", "value": order}, *others, *chats]


def start_of(order: Order, after: str | None) -> int:
    """The message number from which to read the chats after a cursor."""
    passed = sum(rank_of(cursor) >= rank_of(after) for cursor in order["cursors"]) if after else 0
    return int(order["chats"] + order["stride"] * max(0, passed - 1))


def page_of(rows: list[Row], limit: int, after: str | None) -> ChatPage:
    """The newest chats after a cursor."""
    titles = {row["key"]: row["value"]["title"] for row in rows if row["type"] == "title"}
    chats = chats_after(rows, after)
    page = [
        ChatRow(row["key"], titles.get(row["key"], row["value"]["title"]), row["value"]["at"])
        for row in chats[:limit]
    ]
    return ChatPage(page, cursor_of(chats[limit - 1]) if len(chats) > limit else None)
