"""Deletes all chats and answers of an owner, and removes their text from the server's files.

A `path` continues the owner's name: it is empty for that name itself, or else begins with "/".
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import TypeVar
from urllib.parse import quote, unquote

from ..._answers.errors import AnswerError
from ..._answers.marker import stop_marked, until_unmarked
from ..._answers.names import Name, locate
from ..._answers.store.stream import MISSING, Stream
from .._types import Erasure
from .address import Address, Settings, parts_of
from .log import (
    all_of,
    erase_all,
    erase_deleted,
    erase_folder,
    find,
    request,
    unless_forbidden,
    until_decided,
)
from .ownership import Judged, is_listed, is_run_name, judge_answer, judge_chat, judge_list
from .rows import delete_row, erase_titles, stored_row_types
from .settle import report_unsettled
from .streams import is_listing_refused, names_below

Item = TypeVar("Item")

_AT_ONCE = 16
"""Chats or answers that are deleted at the same time."""


async def erase_owner(settings: Settings, owner: Name) -> Erasure:
    """Erases the chats, runs, lists and answers at a name and below it."""
    return await _Eraser(settings, owner).erase()


class _Eraser:
    """One call of `erase`. Each stream is deleted before the one that shows whose it is."""

    def __init__(self, settings: Settings, owner: Name) -> None:
        self._settings = settings
        self._parent = Stream(settings.options, locate(settings.options, owner))
        self._owner = [str(part) for part in parts_of(owner)]
        self._can_erase_folder: bool | None = None
        self._can_read_name = False
        """The key's grants may cover only the folder below the owner's name."""
        self._has_deleted = False
        self._chats: set[str] = set()
        """The URLs of the deleted logs."""
        self._doubtful: set[str] = set()
        """The names that the newest pass has left in doubt."""
        self._has_left_listed_chat = False

    async def erase(self) -> Erasure:
        head = await request(self._parent, "HEAD", accept=(403, *MISSING))
        self._can_read_name = head.status != 403
        # A turn in progress may create a stream again, so this repeats until none is left.
        await until_decided(self._parent, self._pass)
        if self._can_read_name:
            await self._erase_rows()

        not_erased = []
        if not self._can_erase_folder:
            not_erased.append("deleted_earlier")
        elif await self._erase_deleted():
            not_erased.append("kept_for_forks")
        if self._has_left_listed_chat:
            not_erased.append("unrecognized")
        return Erasure(len(self._chats), not_erased, sorted(self._doubtful))

    async def _erase_deleted(self) -> bool:
        """Erases the deleted data at and below the owner's name. Returns whether forks keep any."""
        below = await erase_folder(self._parent)
        # The server answers 400 if the name is its base path, where no stream can exist.
        own = await erase_deleted(self._parent, (400, 403, 409)) if self._can_read_name else None
        return 409 in (below, own)

    async def _erase_rows(self) -> None:
        """A chat with the owner's name has its titles in the list of the next higher owner."""
        chat = self._address_of("")
        if not chat or await find(chat.log):
            return
        found = await unless_forbidden(judge_list(chat.rows))
        if found and found.verdict == "doubtful" and chat.id in found.ids:
            self._doubt(found)
        if not found or found.verdict != "own":
            return
        if await stored_row_types(chat):
            await delete_row(chat)
        await unless_forbidden(all_of(erase_titles(chat, []), erase_deleted(chat.rows)))

    async def _paths(self) -> list[str]:
        """The paths at which a stream may exist."""
        try:
            below = [f"/{name}" for name in await names_below(self._parent)]
            return ["", *below] if self._can_read_name else below
        except AnswerError as cause:
            if not is_listing_refused(cause):
                raise
            message = f"erase cannot list the owner's streams. {cause}"
            raise AnswerError("forbidden", message) from cause

    async def _pass(self) -> bool | None:
        """Returns true if it has found nothing to delete."""
        paths = await self._paths()
        if self._can_erase_folder is None:
            self._can_erase_folder = await erase_folder(self._parent) != 501
        self._has_deleted = False
        self._doubtful.clear()
        await _in_batches(_candidates_of(paths), lambda chat: self._destroy_chat(*chat))
        for path in paths:
            if re.search(r"/\.chats(/spare)?$", path):
                await self._destroy(await judge_list(self._stream_of(path)))
        await _in_batches(paths, self._destroy_answer)
        return None if self._has_deleted else True

    def _covers(self, path: str) -> bool:
        return path != "" or self._can_read_name

    def _stream_of(self, path: str) -> Stream:
        return Stream(self._parent.options, self._parent.url + quote(path))

    async def _destroy_answer(self, path: str) -> None:
        found = await judge_answer(self._stream_of(path))
        waited_for, _, last = path.rpartition("/")
        if not (found and found.verdict == "own" and last == ".next" and self._covers(waited_for)):
            return await self._destroy(found, has_writer=True)
        # Without its marker, a waiting question would still store its answer. A stopped one takes
        # the name at once, so the next pass finds it.
        answer = self._stream_of(waited_for)
        await stop_marked(answer)
        await until_unmarked(answer)
        self._has_deleted = True

    async def _destroy_chat(self, path: str, runs: list[str]) -> None:
        chat = self._address_of(path) if self._covers(path) else None
        if not chat:
            return
        log, answers = await judge_chat(chat, runs)
        if log and log.verdict == "own" and log.last:
            await report_unsettled(chat, log.last)
        if log and log.verdict == "doubtful" and await is_listed(chat):
            self._has_left_listed_chat = True
        await all_of(*(self._destroy(answer, has_writer=True) for answer in answers))
        await self._destroy(log)
        if log and log.verdict == "own":
            chat.cache.delete(chat.log.url)
            self._chats.add(chat.log.url)

    def _address_of(self, path: str) -> Address | None:
        """`None` for a name that no chat can have."""
        try:
            return Address(self._settings, [*self._owner, *path.split("/")[1:]])
        except AnswerError:
            return None

    def _doubt(self, found: Judged) -> None:
        name = found.incarnation.stream.url[len(self._settings.options.url) + 1 :]
        self._doubtful.add(unquote(name))

    async def _destroy(self, found: Judged | None, *, has_writer: bool = False) -> None:
        if not found or found.verdict == "foreign":
            return
        if found.verdict == "doubtful":
            return self._doubt(found)
        incarnation = found.incarnation
        if not self._can_erase_folder:
            if has_writer:
                # A writer must not append after the erasure.
                await incarnation.close(b"")
            await erase_all(incarnation.stream)
        await incarnation.delete()
        if not self._can_erase_folder:
            await erase_deleted(incarnation.stream)
        self._has_deleted = True


async def _in_batches(items: list[Item], action: Callable[[Item], Awaitable[None]]) -> None:
    for start in range(0, len(items), _AT_ONCE):
        await all_of(*map(action, items[start : start + _AT_ONCE]))


def _candidates_of(paths: list[str]) -> list[tuple[str, list[str]]]:
    """The chats that these paths may belong to, each with the ids of its possible runs."""
    chats: dict[str, list[str]] = {}
    for path in paths:
        parent, _, last = path.rpartition("/")
        if last == "history":
            chats.setdefault(parent, [])
        elif parent.endswith("/runs") and is_run_name(last):
            chats.setdefault(parent[: -len("/runs")], []).append(last)
    return list(chats.items())
