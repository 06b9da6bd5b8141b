"""The table of an owner's chats.

Limits and quotas count each change that was ever written to a table, so the current rows are
written again from time to time, and the rest is trimmed.

A table at its size limit has no room for that copy. Its rows are then saved in a spare stream
before the trim. Readers add the spare rows, so a worker that dies midway loses none.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable
from typing import Any, NamedTuple

from ..._answers.errors import AnswerError
from ..._answers.names import spare_of
from ..._answers.store.stream import MISSING, Incarnation, Stream
from ..._client.responses import Reply
from .._json import Members, member, pick, serialize
from .._order import Row, sorted_rows
from .log import JSON_TYPE, read_all, request, tail_of, trim, until_decided

_SMALL = 64
"""A table with fewer changes is checked at each deletion."""
_LEAST_STRIDE = 16
"""Least number of changes between two checks."""


class Table(NamedTuple):
    """The current rows, the ends of the streams that exist, and the changes in the spare."""

    rows: list[Row]
    tail: Incarnation | None
    spare: Incarnation | None
    saved: list[Any]


class Size(NamedTuple):
    """What a table stores, with its outdated changes. `next` is a message number."""

    bytes: int
    changes: int
    next: int


async def measure(stream: Stream) -> Size:
    """A missing table has the size 0."""
    headers = (await request(stream, "HEAD", accept=MISSING)).headers
    names = ("stream-bytes", "stream-message-count", "stream-next-message")
    return Size(*(int(headers.get(name, 0)) for name in names))


async def read_table(stream: Stream) -> Table:
    """Reads all rows."""
    spare, stored = await asyncio.gather(read_all(spare_of(stream)), read_all(stream))
    saved = [change for page in spare for change in json.loads(page.data or b"[]")]
    changes = [change for page in stored for change in json.loads(page.data or b"[]")]
    return Table(
        fold(saved + changes),
        tail_of(stream, stored) if stored else None,
        tail_of(spare_of(stream), spare) if spare else None,
        saved,
    )


async def change_rows(stream: Stream, changes: list[Row]) -> None:
    """Stores changes. If they do not fit, it first drops outdated changes."""
    try:
        refusal = await _append_rows(stream, changes)
    except AnswerError as error:
        if error.status != 507 or not await trim_outdated(stream):
            raise
        refusal = await _append_rows(stream, changes)
    if refusal and not await compact(stream, changes):
        raise stream.refusal("POST", refusal)


async def trim_outdated(stream: Stream) -> bool:
    """Trims the changes before the oldest current row. Returns whether there were any.

    Unlike a compaction, this needs no room in a quota.
    """
    before = await measure(stream)
    rows, tail, spare, _ = await read_table(stream)
    # A deletion must remain while the spare may contain its row.
    if not tail or spare:
        return False
    # Reads omit outdated changes, so only its offset locates a row. The server may not report it.
    ends = [member(row.get("headers"), "offset") for row in rows]
    if not all(ends):
        return False
    await trim(tail, f"{min(ends)}-1" if ends else tail.offset)
    after = await measure(stream)
    return after.next - after.changes > before.next - before.changes


async def drop_outdated(stream: Stream, size: Size, *, is_after_deletion: bool) -> None:
    """Compacts the table if most of its changes are outdated, or if a worker has left a spare.

    The check reads all rows, so a larger table is checked less often.
    """
    stride = max(_LEAST_STRIDE, (1 << size.changes.bit_length()) // 16)
    # One call writes up to two changes.
    is_due = size.next % stride < 2 or (is_after_deletion and size.changes < _SMALL)
    if not size.changes or not is_due:
        return
    table, now = await asyncio.gather(read_table(stream), measure(stream))
    if table.spare or now.changes > 2 * len(table.rows):
        await compact(stream, [])


async def compact(stream: Stream, changes: list[Row]) -> bool:
    """Replaces all changes by the current rows, with these changes. False if they may not fit."""
    return await until_decided(stream, lambda: try_compaction(stream, changes))


async def try_compaction(stream: Stream, changes: list[Row]) -> bool | None:
    """One attempt of `compact`. Returns `None` if another one is needed."""
    old, tail, spare, saved = await read_table(stream)
    if not tail:
        return False
    # If the table has changed since it was read, the append fails and this size is not used.
    size = await measure(stream)
    rows = fold(old + changes)
    if ordered := sorted_rows(rows, size.next):
        reply = await _post(stream, ordered, tail)
        if reply.status == 507:
            # The limit is unknown, but the present size fits. Commas and brackets are not stored.
            if len(_body_of(ordered)) - len(ordered) - 1 > size.bytes:
                return False
            if await _append_rows(spare_of(stream), _replacing(saved, rows)):
                return False
            await trim(tail, tail.offset)
            # The rows must return at once, because the spare may have no room for another copy.
            return await compact(stream, changes)
        if not reply.is_success:
            return None
    if spare:
        await spare.delete()
    await trim(tail, tail.offset)
    return True


def _replacing(saved: list[Any], rows: list[Row]) -> list[Row]:
    """The changes that turn the saved rows into these rows."""
    current = {_id_of(row) for row in rows}
    deleted = [row for row in fold(saved) if _id_of(row) not in current]
    return [pick(row, "type", "key") for row in deleted] + rows


def _id_of(row: Row) -> str:
    return f"{row['type']} {row.get('key')}"


async def _append_rows(stream: Stream, rows: list[Row]) -> Reply | None:
    """Creates the stream if it is missing. Returns the refusal of a stream at its size limit."""
    reply = await _post(stream, rows)
    if reply.status in MISSING and any("value" in row for row in rows):
        headers = {**JSON_TYPE, "stream-fold": "key"}
        reply = await request(stream, "PUT", headers=headers, body=_body_of(rows))
        if reply.status != 201:
            reply = await _post(stream, rows)
    return reply if reply.status == 507 else None


async def _post(stream: Stream, rows: list[Row], tail: Incarnation | None = None) -> Reply:
    """A status of 507 is returned only for the size limit of the stream."""
    reply = await request(
        stream,
        "POST",
        headers={**JSON_TYPE, "if-match": tail.offset} if tail else JSON_TYPE,
        incarnation=tail.id if tail else None,
        body=_body_of(rows),
        accept=(412, 507, *MISSING),
    )
    if reply.status == 507 and reply.member("code") != "stream_limit_reached":
        raise stream.refusal("POST", reply)
    return reply


def _body_of(rows: list[Row]) -> bytes:
    def change_of(row: Row) -> Members:
        operation = "upsert" if "value" in row else "delete"
        return {**pick(row, "type", "key", "value"), "headers": {"operation": operation}}

    return serialize([change_of(row) for row in rows])


def fold(changes: Iterable[Any]) -> list[Row]:
    """The rows that remain after these changes, in the order of their last change.

    The row `order` is omitted, because each compaction replaces it. Keys that the npm package
    are stored as numbers become text.
    """
    rows: dict[str, Row] = {}
    for change in changes:
        if not isinstance(member(change, "type"), str) or change["type"] == "order":
            continue
        id = _id_of(change)
        rows.pop(id, None)
        if change.get("value"):
            rows[id] = {**change, "key": str(change.get("key"))}
    return list(rows.values())
