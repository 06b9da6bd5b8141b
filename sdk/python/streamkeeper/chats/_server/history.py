"""The state of a chat at the end of its log.

A cache keeps reads short, and checkpoints keep the log at about twice the size of its messages.
"""

from __future__ import annotations

import math
import time

from ..._answers.errors import AnswerError
from ..._answers.store.stream import Incarnation, Stream
from .._deltas import with_overlap
from .._json import serialize
from .._records import Record, is_checkpoint, replay
from .._rules import checkpoint_of
from .address import Address
from .cache import History
from .log import Log, read_log, store, trim

_SLACK = 32_000
"""Bytes by which a log may exceed twice its messages. Short chats need no checkpoint."""
_GROWTH = 17 / 16
"""Factor by which a log grows between two measurements of its messages."""


class HistoryGap(AnswerError):
    """Records of a log are missing."""


async def read_history(chat: Address) -> History | None:
    """The history, unless the chat has no log. Raises `HistoryGap`."""
    url = chat.log.url
    cached = chat.cache.get(url)
    history = (cached and await _read_rest(chat.log, cached)) or await _read_whole(chat.log)
    if history and history.state.gap is None:
        chat.cache.set(url, history)
        return history
    chat.cache.delete(url)
    if history and history.state.gap is not None:
        message = (
            f"{url} has a gap: the records of message {history.state.gap + 1} were trimmed or "
            "erased. Restore the stream from a backup, or delete the chat. It was not changed"
        )
        raise HistoryGap("refused", message)
    return None


async def _read_whole(stream: Stream) -> History | None:
    log = await read_log(stream)
    return History(log.tail, replay(log.records), log.size, time.monotonic()) if log else None


async def _read_rest(stream: Stream, known: History) -> History | None:
    """Adds the newer records to a history, unless its end is gone."""
    log = await read_log(stream, known.tail.offset)
    if not log or (not log.records and log.tail.offset != known.tail.offset):
        return None
    if not log.records:
        return known._replace(tail=log.tail)
    size = log.size + (0 if any(map(is_checkpoint, log.records)) else known.size)
    return History(log.tail, replay(log.records, known.state), size, known.read_at)


def known_messages(history: History) -> Record:
    """All messages of a history, in the form of a record."""
    return {"from": 0, "messages": history.state.messages}


async def commit(chat: Address, log: History | Log, record: Record) -> bool:
    """Appends a record that is no turn. Returns whether the log still ended at `log`.

    If `log` is a history that has grown too long, the record becomes a checkpoint.
    """
    if isinstance(log, Log):
        return await store(log.tail, with_overlap(record, log.last))
    known = known_messages(log)
    log_size = log.size + len(serialize(record))
    if _is_worth_measuring(log, log_size) and _is_too_long(log_size, _kept_size(log, record)):
        checkpoint = checkpoint_of(log.state, record)
        size = len(serialize(checkpoint))
        if _is_too_long(log_size, size) and size < chat.cache.refused_bytes:
            try:
                return await _append_checkpoint(chat, log.tail, with_overlap(checkpoint, known))
            except AnswerError as error:
                # The record itself is smaller, so the server may still accept it.
                if error.status == 413:
                    chat.cache.refused_bytes = size
    return await store(log.tail, with_overlap(record, known))


def _is_too_long(log_size: int, checkpoint_size: int) -> bool:
    return log_size > 2 * checkpoint_size + _SLACK


def _kept_size(history: History, record: Record) -> int:
    """The bytes of the messages that a record leaves in place. Its checkpoint is larger."""
    return sum(entry.size() for entry in history.state.entries[: record["from"]])


def _is_worth_measuring(history: History, log_size: int) -> bool:
    """Measuring may serialize the whole chat, so it needs growth, or a turn that drops messages."""
    if log_size <= _SLACK:
        return False
    if history.last.get("kind") in ("edit", "regenerate"):
        return True
    # Nothing is measured when a turn is stored, so its growth counts here.
    return _step_of(log_size) > _step_of(history.size - len(serialize(history.last)))


def _step_of(size: int) -> int:
    return math.floor(math.log(max(size, 1), _GROWTH))


async def _append_checkpoint(chat: Address, tail: Incarnation, checkpoint: Record) -> bool:
    if not await store(tail, checkpoint):
        return False
    try:
        # The turn remains, so that the tab which has asked still finds its run.
        await trim(tail, f"{tail.offset}-1")
    except AnswerError as error:
        # The next checkpoint covers this trim.
        chat.options.report(error)
    return True
