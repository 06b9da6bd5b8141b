"""Deletes all chats and answers of an owner, and removes their text from the server's files."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import TypeVar
from urllib.parse import quote, unquote

from ..._answers.errors import AnswerError
from ..._answers.marker import stop_marked, until_unmarked
from ..._answers.names import Name, locate
from ..._answers.store.stream import Stream
from .._types import Erasure
from .address import Address, Settings, parts_of
from .log import all_of, erase_all, erase_deleted, erase_folder, until_decided
from .ownership import Judged, is_listed, is_run_name, judge_answer, judge_chat, judge_list
from .settle import report_unsettled
from .streams import is_listing_refused, names_below

Item = TypeVar("Item")

_AT_ONCE = 16
"""Chats or answers that are deleted at the same time."""


async def erase_owner(settings: Settings, owner: Name) -> Erasure:
    """Erases the chats, runs, lists and answers below a name."""
    return await _Eraser(settings, owner).erase()


class _Eraser:
    """One call of `erase`. Each stream is deleted before the one that shows whose it is."""

    def __init__(self, settings: Settings, owner: Name) -> None:
        self._settings = settings
        self._parent = Stream(settings.options, locate(settings.options, owner))
        self._owner = [str(part) for part in parts_of(owner)]
        self._can_erase_folder: bool | None = None
        self._has_deleted = False
        self._chats: set[str] = set()
        """The URLs of the deleted logs."""
        self._doubtful: set[str] = set()
        """The names that the newest pass has left in doubt."""
        self._has_left_listed_chat = False

    async def erase(self) -> Erasure:
        # A turn in progress may create a stream again, so this repeats until none is left.
        await until_decided(self._parent, self._pass)

        not_erased = []
        if not self._can_erase_folder:
            not_erased.append("deleted_earlier")
        elif await erase_folder(self._parent) == 409:
            not_erased.append("kept_for_forks")
        if self._has_left_listed_chat:
            not_erased.append("unrecognized")
        return Erasure(len(self._chats), not_erased, sorted(self._doubtful))

    async def _names(self) -> list[str]:
        """The names below the owner."""
        try:
            return await names_below(self._parent)
        except AnswerError as cause:
            if not is_listing_refused(cause):
                raise
            message = f"erase cannot list the owner's streams. {cause}"
            raise AnswerError("forbidden", message) from cause

    async def _pass(self) -> bool | None:
        """Returns true if it has found nothing to delete."""
        names = await self._names()
        if self._can_erase_folder is None:
            self._can_erase_folder = await erase_folder(self._parent) != 501
        self._has_deleted = False
        self._doubtful.clear()
        await _in_batches(_candidates_of(names), lambda chat: self._destroy_chat(*chat))
        for name in names:
            if re.search(r"(^|/)\.chats(/spare)?$", name):
                await self._destroy(await judge_list(self._parent.below(quote(name))))
        await _in_batches(names, self._destroy_answer)
        return None if self._has_deleted else True

    async def _destroy_answer(self, name: str) -> None:
        found = await judge_answer(self._parent.below(quote(name)))
        waited_for, _, last = name.rpartition("/")
        if not (found and found.verdict == "own" and waited_for and last == ".next"):
            return await self._destroy(found, has_writer=True)
        # Without its marker, a waiting question would still store its answer. A stopped one takes
        # the name at once, so the next pass finds it.
        answer = self._parent.below(quote(waited_for))
        await stop_marked(answer)
        await until_unmarked(answer)
        self._has_deleted = True

    async def _destroy_chat(self, name: str, runs: list[str]) -> None:
        try:
            chat = Address(self._settings, [*self._owner, *name.split("/")])
        except AnswerError:
            # No chat can have this name.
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

    async def _destroy(self, found: Judged | None, *, has_writer: bool = False) -> None:
        if not found or found.verdict == "foreign":
            return
        incarnation = found.incarnation
        if found.verdict == "doubtful":
            self._doubtful.add(
                unquote(incarnation.stream.url[len(self._settings.options.url) + 1 :])
            )
            return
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


def _candidates_of(names: list[str]) -> list[tuple[str, list[str]]]:
    """The chats that these names may belong to, each with the ids of its possible runs."""
    chats: dict[str, list[str]] = {}
    for name in names:
        parent, _, last = name.rpartition("/")
        if parent and last == "history":
            chats.setdefault(parent, [])
        elif parent.endswith("/runs") and is_run_name(last):
            chats.setdefault(parent[: -len("/runs")], []).append(last)
    return list(chats.items())
