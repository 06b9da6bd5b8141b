"""Decides which streams belong to a chat.

An application may use the same names for its own data, and users choose the ids of chats, so a name
alone never decides. sdk/js/src/chats/FORMAT.md lists the rules.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Sequence
from typing import Literal, NamedTuple

from ..._answers.framing import kind_of
from ..._answers.store.stream import MISSING, START, Incarnation, Stream
from .._json import member
from .._records import EMPTY, Record, names_run, replay, run_of
from .address import Address
from .log import LAST, ForeignLog, find, is_json, read_all, read_log, request, unless_forbidden
from .table import fold

_RUN_ID = re.compile(r"[0-9a-z]{20,24}|[0-9a-f]{32}")
"""The ids that workers in JavaScript and in Python generate."""
_PLAIN = {"from", "messages", "same", "claims", "dropped"}
"""The members of the records of a chat that has had no run."""
_ROW_TYPES = ("chat", "title", "order")


class Judged(NamedTuple):
    """An existing stream with the name of a chat's stream.

    It is `doubtful` if it has the right content type, but nothing shows that the package has
    written it.
    """

    incarnation: Incarnation
    verdict: Literal["own", "doubtful", "foreign"]
    last: Record | None = None
    """The last record of a log whose records are readable."""
    ids: Sequence[str] = ()
    """The ids of the chats in a list."""
    ttl: int | None = None
    """The TTL of a stream of events."""


class JudgedChat(NamedTuple):
    """The log of a chat, and its `answers`: the runs and the last answer of `keep`."""

    log: Judged | None
    answers: list[Judged]


class _Facts(NamedTuple):
    is_written: bool
    """Whether a writer of the package has begun the stream."""
    is_blank: bool
    """Whether the stream is empty or erased."""
    ttl: int | None


def is_run_name(name: str) -> bool:
    """Whether a name below `runs` can be the id of a run. Other names belong to nested chats."""
    return bool(re.fullmatch(r"\w+", name, re.ASCII)) and name != "history"


async def judge_chat(chat: Address, listed: list[str], *, is_named: bool = False) -> JudgedChat:
    """`listed` has the ids of the streams that have the name of a run.

    `is_named` means that the application has named the chat, which then owns an answer of `keep`
    even without a log.
    """
    log = await judge_log(chat)
    last = log.last if log and log.verdict == "own" else None
    named = await _named_runs(chat, last, listed) if last else []
    is_chat = bool(last) or (is_named and not log)
    kept = judge_kept(chat, bool(last)) if is_chat else _judge_events(chat.kept, lambda _: False)
    answers = [await kept]
    for id in dict.fromkeys([run_of(last) if last else None, *listed]):
        if not id:
            continue
        incarnation = await find(chat.run(id)) if id in named else None
        answers.append(
            _judged(incarnation, True)
            if incarnation
            else await _judge_unnamed_run(chat, id, bool(last))
        )
    return JudgedChat(log, [answer for answer in answers if answer])


async def judge_list(stream: Stream) -> Judged | None:
    """Judges a list, or its spare stream."""
    incarnation = await find(stream)
    if not incarnation or not is_json(incarnation):
        return Judged(incarnation, "foreign") if incarnation else None
    pages = await read_all(stream)
    changes = [change for page in pages for change in json.loads(page.data or b"[]")]
    is_own = all(change is None or member(change, "type") in _ROW_TYPES for change in changes)
    ids = [row["key"] for row in fold(changes) if row["type"] == "chat"]
    return _judged(incarnation, is_own)._replace(ids=ids)


async def is_listed(chat: Address) -> bool:
    """Whether the owner's list has a row of the chat."""
    # The list of a chat with the name that `erase` receives may be outside the key's grants.
    found = await unless_forbidden(judge_list(chat.rows))
    return found is not None and chat.id in found.ids


async def judge_log(chat: Address) -> Judged | None:
    """Reads only the last record, if that names a run."""
    incarnation = await find(chat.log)
    if not incarnation or not is_json(incarnation):
        return Judged(incarnation, "foreign") if incarnation else None
    try:
        log = await read_log(chat.log, LAST)
        if log and not names_run(log.last):
            log = await read_log(chat.log)
    except ForeignLog:
        return _judged(incarnation, False)
    if not log:
        return None
    is_own = any(map(_is_typical, log.records)) or await is_listed(chat)
    if not is_own and log.last is EMPTY:
        kept = await judge_kept(chat, False)
        is_own = kept is not None and kept.verdict == "own"
    return _judged(log.tail, is_own)._replace(last=log.last)


async def judge_kept(chat: Address, may_be_blank: bool) -> Judged | None:
    """The last answer of `keep`, for a name that is known to be a chat's.

    `may_be_blank` says whether the log is known to be the chat's.
    """

    def is_own(facts: _Facts) -> bool:
        return facts.is_written or (may_be_blank and facts.is_blank and facts.ttl is not None)

    return await _judge_events(chat.kept, is_own)


async def judge_answer(stream: Stream) -> Judged | None:
    """Judges a stream of any name as an answer of `keep`.

    An answer lacks its beginning before its first append and after a trim, but it always has a TTL.
    """
    found = await _judge_events(stream, lambda facts: facts.is_written)
    if found and found.verdict == "doubtful" and not found.ttl:
        return found._replace(verdict="foreign")
    return found


async def _judge_unnamed_run(chat: Address, id: str, has_log: bool) -> Judged | None:
    """A run that no record names, because its claimant has died.

    Answers of `keep` may have such names too, but they have a TTL of their own. Some stored runs
    have none.
    """

    def is_own(facts: _Facts) -> bool:
        if not _RUN_ID.fullmatch(id):
            return False
        if facts.is_blank:
            return has_log or facts.ttl == chat.settings.run_ttl
        return facts.is_written and facts.ttl in (None, chat.settings.run_ttl)

    return await _judge_events(chat.run(id), is_own)


async def _judge_events(stream: Stream, is_own: Callable[[_Facts], bool]) -> Judged | None:
    incarnation = await find(stream)
    if not incarnation or kind_of(incarnation.content_type) != "events":
        return Judged(incarnation, "foreign") if incarnation else None
    page, head = await asyncio.gather(
        stream.read(START, stream.options.start_timeout), request(stream, "HEAD", accept=MISSING)
    )
    if not page:
        return None
    facts = _Facts(
        is_written=bool(re.match(rb": streamkeeper\s", page.data)),
        is_blank=not page.data.strip(),
        ttl=int(head.headers.get("stream-ttl", 0)) or None,
    )
    return _judged(incarnation, is_own(facts))._replace(ttl=facts.ttl)


async def _named_runs(chat: Address, last: Record, listed: list[str]) -> list[str | None]:
    """The runs that a log names. Only the newest should exist, so the log is seldom read."""
    newest = run_of(last)
    if all(id == newest for id in listed):
        return [newest]
    try:
        log = await read_log(chat.log)
    except ForeignLog:
        return [newest]
    claims = replay(log.records if log else []).claims.values()
    return [newest, *(claim["run"] for claim in claims)]


def _is_typical(record: Record | None) -> bool:
    """Whether a record is one that the package writes. An application's own may also have `from`
    and `messages`.
    """
    return record is not None and (names_run(record) or record.keys() <= _PLAIN)


def _judged(incarnation: Incarnation, is_own: bool) -> Judged:
    return Judged(incarnation, "own" if is_own else "doubtful")
