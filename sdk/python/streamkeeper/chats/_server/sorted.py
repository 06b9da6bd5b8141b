"""Keeps a page of a long list cheap.

A compaction writes the rows in the order of the list, after a row that locates them. A page then
needs only a part of these rows, and the changes since. Writers compact the table again before those
changes cost more than a page.

The order only shortens reads. A table without it is read whole.
"""

from __future__ import annotations

import asyncio
import json
import math
import re
import time
from typing import NamedTuple

from ..._answers.errors import AnswerError
from ..._answers.store.stream import MISSING, START, Stream
from .._json import member
from .._order import STRIDE, Order, Row, chats_after, cursor_of, filter_value_of, rank_of, start_of
from .log import request
from .table import Size, fold, measure, try_compaction

_MAX_UNSORTED = 48
"""Chats that may change before the table is sorted again. Each page reads their rows."""
_SORTED_SIZES = range(2 * STRIDE, 32_768 + 1)
"""The sizes of the tables that writers keep sorted, in changes. A larger copy costs too much."""
_ROUNDS = 4
"""Attempts to sort while other workers write. Each one sends the whole table."""
_PAUSE_SECONDS = 60
"""Time for which a process leaves a table unsorted after a failure."""
_MAX_FILTER_BYTES = 1024
"""Bytes of a filter that the server accepts."""
_SEARCH_BYTES = 16 << 20
"""The page size for a filter that selects few rows of the whole table."""
_LEAST_ROWS = 8
"""The fewest rows that one read asks for."""

_sorts: dict[tuple[asyncio.AbstractEventLoop, str], asyncio.Event] = {}
"""The end of each sort in progress, by its event loop and the URL of the table."""
_pauses: dict[str, float] = {}
"""The end of each pause, by the URL of the table."""


class _Page(NamedTuple):
    changes: list[Row]
    next: str | None


class _Sorted(NamedTuple):
    order: Order
    unsorted: list[Row]
    """The later changes of chats."""

    @property
    def changed(self) -> set[str]:
        """The ids of the chats whose sorted rows are outdated."""
        return {str(change["key"]) for change in self.unsorted}


async def read_rows_of_page(table: Stream, limit: int, after: str | None) -> list[Row] | None:
    """The rows that one page needs. `None` if the caller must read the whole table."""
    size = await measure(table)
    if size.changes <= max(STRIDE, 2 * limit) or not (found := await _read_order(table, size)):
        return None
    order, unsorted = found
    changed = found.changed
    at = re.match(r"([0-9]{15,16}) ", after or "")
    where = f"type=chat,value.at<={int(at[1])}" if at else "type=chat"

    unchanged: list[Row] = []
    offset: str | None = f"message:{start_of(order, after)}"
    # One more row shows that there is a next page.
    while offset and len(unchanged) <= limit:
        wanted = max(_LEAST_ROWS, limit + 1 - len(unchanged))
        page_bytes = math.ceil(wanted * size.bytes / size.changes)
        if not (page := await _read_changes(table, offset, page_bytes, where=where)):
            return None
        rows = chats_after(fold(page.changes), after)
        unchanged += [row for row in rows if row["key"] not in changed]
        is_at_end = any(rank_of(cursor_of(row)) <= rank_of(order["oldest"]) for row in rows)
        offset = None if is_at_end else page.next
    chats = chats_after(fold(unchanged + unsorted), after)[: limit + 1]
    titles = await _read_titles(table, order, chats[:limit])
    return None if titles is None else chats + titles


async def read_rows_of_chat(table: Stream, id: str) -> list[Row]:
    """The current rows of one chat. It may miss rows while the table is rewritten."""
    where = b"key=" + filter_value_of(id)
    query = {"where": where.decode()} if len(where) <= _MAX_FILTER_BYTES else {}
    return [row for row in fold(await _search(table, START, **query) or []) if row["key"] == id]


async def keep_sorted(table: Stream, size: Size) -> None:
    """Sorts a table if too many of its chats have changed.

    The writers of one event loop wait for the same sort, because their next changes would make it
    fail.
    """
    if time.monotonic() < _pauses.get(table.url, 0) or not await _needs_sorting(table, size):
        return
    key = (asyncio.get_running_loop(), table.url)
    if key in _sorts:
        await _sorts[key].wait()
        return
    _sorts[key] = asyncio.Event()
    try:
        if not await _sort(table):
            _pause(table.url)
    except AnswerError:
        _pause(table.url)
        raise
    finally:
        _sorts.pop(key).set()


async def _sort(table: Stream) -> bool:
    """Returns whether the table is sorted afterwards."""
    for _ in range(_ROUNDS):
        if not await _needs_sorting(table, await measure(table)):
            return True
        if (is_compacted := await try_compaction(table, [])) is not None:
            return is_compacted
    return False


def _pause(url: str) -> None:
    now = time.monotonic()
    for other, end in _pauses.copy().items():
        if end <= now:
            _pauses.pop(other, None)
    _pauses[url] = now + _PAUSE_SECONDS


async def _needs_sorting(table: Stream, size: Size) -> bool:
    if size.changes not in _SORTED_SIZES:
        return False
    found = await _read_order(table, size)
    return not found or len(found.changed) > _MAX_UNSORTED


async def _read_order(table: Stream, size: Size) -> _Sorted | None:
    first = size.next - size.changes
    page = await _read_changes(table, f"message:{first}", 1)
    row = page.changes[0] if page and page.changes else None
    order = member(row, "value")
    if member(row, "type") != "order" or member(order, "first") != first:
        return None
    unsorted = await _search(table, f"message:{order['end']}", where="type=chat")
    return None if unsorted is None else _Sorted(order, _of_type("chat", unsorted))


def _of_type(kind: str, changes: list[Row]) -> list[Row]:
    """A proxy may have dropped the filter, and a page would then list chats twice."""
    return [change for change in changes if member(change, "type") == kind]


async def _read_titles(table: Stream, order: Order, chats: list[Row]) -> list[Row] | None:
    """The titles that were set for these chats, unless the table is trimmed meanwhile."""
    changes: list[Row] = []
    for where in _title_filters(chats):
        if (found := await _search(table, f"message:{order['first']}", where=where)) is None:
            return None
        changes += _of_type("title", found)
    return fold(changes)


def _title_filters(chats: list[Row]) -> list[str]:
    """As few filters as fit the server's limit."""
    filters: list[bytes] = []
    for key in (filter_value_of(row["key"]) for row in chats):
        own = b"type=title,key=" + key
        if len(own) > _MAX_FILTER_BYTES:
            return ["type=title"]
        if filters and len(longer := filters[-1] + b"|" + key) <= _MAX_FILTER_BYTES:
            filters[-1] = longer
        else:
            filters.append(own)
    return [where.decode() for where in filters]


async def _search(table: Stream, start: str, **query: str) -> list[Row] | None:
    """All changes after an offset that match a filter, unless they are trimmed."""
    changes: list[Row] = []
    offset: str | None = start
    while offset:
        if not (page := await _read_changes(table, offset, _SEARCH_BYTES, **query)):
            return None
        changes += page.changes
        offset = page.next
    return changes


async def _read_changes(table: Stream, offset: str, page_bytes: int, **more: str) -> _Page | None:
    """One page of changes, unless a compaction has trimmed them."""
    query = {"offset": offset, "page-size": page_bytes, "message-offsets": "false", **more}
    reply = await request(table, "GET", query=query, accept=MISSING)
    if not reply.is_success:
        return None
    is_last = "stream-up-to-date" in reply.headers
    changes = json.loads(reply.body or b"[]")
    return _Page(changes, None if is_last else reply.headers["stream-next-offset"])
