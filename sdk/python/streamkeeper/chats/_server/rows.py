"""The list of an owner's chats.

A row is written after the turn that it describes, so the list shows only stored turns, and a
refused row blocks no turn.
"""

from __future__ import annotations

import asyncio

from ..._answers.errors import AnswerError
from ..._answers.names import spare_of
from ..._answers.store.stream import Stream
from .._order import Row, filter_value_of, page_of
from .._rules import title_of
from .._types import ChatPage, Message
from .address import Address
from .log import all_of, erase_before, erase_deleted, find
from .sorted import keep_sorted, read_rows_of_chat, read_rows_of_page
from .table import change_rows, compact, drop_outdated, measure, read_table, trim_outdated


async def write_row(chat: Address, messages: list[Message], at: int) -> None:
    """Enters a chat into the list."""
    await change_rows(chat.rows, [_row_of(chat, messages, at)])
    log, _ = await asyncio.gather(find(chat.log), _tidy(chat, is_after_deletion=False))
    # A deletion of the chat may have overtaken the row.
    if not log:
        await delete_row(chat)


async def write_title(chat: Address, title: str | None) -> None:
    """A title that was set is a row of its own, so no turn overwrites it. `None` deletes it."""
    value = {} if title is None else {"value": {"title": title}}
    await change_rows(chat.rows, [{"type": "title", "key": chat.id, **value}])
    # A deletion of the chat may have overtaken the row.
    if not await find(chat.log):
        await delete_row(chat)


async def stored_row_types(chat: Address) -> list[str]:
    """The types of the rows that a chat has."""
    return [row["type"] for row in await read_rows_of_chat(chat.rows, chat.id)]


async def delete_row(chat: Address) -> None:
    """Takes a chat out of the list."""
    try:
        await change_rows(chat.rows, [{"type": kind, "key": chat.id} for kind in ("chat", "title")])
    except AnswerError as error:
        # An erasure also removes the row, and needs no room.
        if error.status != 507 or not (tail := await find(chat.rows)):
            raise
        await _erase_spare_rows(chat)
        await erase_before(tail, where=_selection_of(chat))
        # Erased changes count until they are trimmed.
        await trim_outdated(chat.rows)
    await _tidy(chat, is_after_deletion=True)


async def erase_titles(chat: Address, messages: list[Message]) -> None:
    """Erases all titles that a chat has had. Its current rows are written again first."""
    rows, tail, spare, _ = await read_table(chat.rows)
    if not tail:
        return
    changes = [
        _row_of(chat, messages, row["value"]["at"]) if row["type"] == "chat" else row
        for row in rows
        if row["key"] == chat.id
    ]
    is_compacted = spare and await compact(chat.rows, changes)
    if not is_compacted and changes:
        await change_rows(chat.rows, changes)
    if spare and not is_compacted:
        await _erase_spare_rows(chat)
    await all_of(erase_before(tail, where=_selection_of(chat)), erase_deleted(spare_of(chat.rows)))


async def read_page(stream: Stream, limit: int, after: str | None) -> ChatPage:
    """The newest rows after a cursor."""
    rows = await read_rows_of_page(stream, limit, after)
    return page_of((await read_table(stream)).rows if rows is None else rows, limit, after)


async def _tidy(chat: Address, *, is_after_deletion: bool) -> None:
    """Compacts the table after a change, if that is due. A failure only goes to `on_error`."""
    try:
        size = await measure(chat.rows)
        await keep_sorted(chat.rows, size)
        await drop_outdated(chat.rows, size, is_after_deletion=is_after_deletion)
    except AnswerError as error:
        chat.options.report(error)


async def _erase_spare_rows(chat: Address) -> None:
    if tail := await find(spare_of(chat.rows)):
        await erase_before(tail, where=_selection_of(chat))


def _row_of(chat: Address, messages: list[Message], at: int) -> Row:
    value = {"title": title_of(chat.format, messages), "at": at}
    return {"type": "chat", "key": chat.id, "value": value}


def _selection_of(chat: Address) -> str:
    """Selects all changes of a chat's row."""
    return f"key={filter_value_of(chat.id).decode()}"
