"""Moves the answer of an ended run into the log.

Any worker may do it. If the server refuses the end record, readers use that record without storing
it, so no read depends on a write.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Sequence
from typing import Any, NamedTuple

from ..._answers.application import call_hook
from ..._answers.errors import AnswerError
from ..._client.tasks import spawn
from .._json import as_stored, member, serialize
from .._records import Record, is_turn
from .._rules import decide_end
from .._types import ChatEnd
from .address import Address
from .cache import History
from .history import commit, read_history
from .log import LAST, Log, read_log, status_of, until_decided
from .runs import StoredRun, delete_run, inspect_run
from .tracking import tracked

_EXPIRY_SECONDS = 60
"""Time for which the tab that has asked can still receive the events of an ended run."""


class Settled(NamedTuple):
    """The result of appending an end."""

    record: Record
    is_appended: bool
    """False if the log had changed, or if the server has refused."""
    refusal: AnswerError | None = None


class Current(NamedTuple):
    """A chat after settling its run. If its last record is still a turn, a member shows why."""

    history: History | None
    events: Sequence[Any] = ()
    """The events of the run in progress."""
    unsaved: Settled | None = None
    """The end that the server has refused."""


async def append_end(
    chat: Address,
    log: History | Log,
    run: StoredRun | None,
    reason: str | None = None,
    metadata: object = None,
) -> Settled:
    """Appends the end of an ended or deleted run, unless another worker has done so.

    The last record of `log` is the turn. `reason` is the text for the user if the run has failed.
    The run's writer gives `metadata`, which includes that of events which were not stored.
    """
    chat = chat.during(log.last)
    settled = await _store_end(chat, log, run, reason)
    if not settled.is_appended:
        return settled
    if unknown := settled.record.get("unknown"):
        chat.options.report(_unknown_events(unknown))
    if run and not run.is_closed:
        try:
            # A close without data works in a full stream. It ends the wait of followers and of the
            # writer.
            await run.incarnation.close(b"")
        except AnswerError as error:
            chat.options.report(error)
    loop = asyncio.get_running_loop()
    loop.call_later(_EXPIRY_SECONDS, _expire, chat, log.last["run"], context=contextvars.Context())
    if metadata is None and run:
        metadata = run.metadata
    await report_end(chat, settled.record, metadata)
    return settled


async def report_end(chat: Address, record: Record, metadata: object) -> None:
    """Calls `on_end` with the metadata of the run. A slow hook continues in the background."""
    if not (on_end := chat.settings.on_end):
        return
    ids = {"run": record["end"], "reply": record["reply"]}
    answers = (it for it in record["messages"] if member(it, "id") == record["reply"])
    message, metadata = as_stored([next(answers, None), metadata])
    end = ChatEnd(list(chat.name), ids["run"], ids["reply"], record["how"], message, metadata)
    hook = tracked(call_hook(on_end, end), chat.during(ids).options.report)
    await asyncio.wait([hook], timeout=chat.options.end_timeout)


async def report_deleted(chat: Address, turn: Record, metadata: object) -> None:
    """Calls `on_end` for a run whose chat is deleted. Its text must not reach the application."""
    end = {"messages": [], "end": turn["run"], "reply": turn["reply"], "how": "lost"}
    await report_end(chat, end, metadata)


async def report_unsettled(chat: Address, last: Record) -> None:
    """Before a deletion, reports a run that has ended without an end record.

    Its writer may be dead.
    """
    if not chat.settings.on_end or not is_turn(last):
        return
    run = await inspect_run(chat, last)
    if run and run.has_ended:
        await report_deleted(chat, last, run.metadata)


async def _store_end(
    chat: Address, log: History | Log, run: StoredRun | None, reason: str | None
) -> Settled:
    async def store(record: Record) -> Settled:
        try:
            return Settled(record, await commit(chat, log, record))
        except AnswerError as refusal:
            return Settled(record, False, refusal)

    try:
        events = run.events if run else []
        record = decide_end(chat.format, log.last, events, run.how if run else "lost")
        if reason and record["how"] == "failed":
            record.setdefault("error", reason)
        settled = await store(record)
        if settled.refusal and settled.refusal.status in (400, 413):
            raise settled.refusal
        return settled
    except Exception as error:
        # The server or the format cannot take these events. Without an end, the chat would be busy
        # forever.
        chat.options.report(error)
        problem = "is too large to" if status_of(error) == 413 else "cannot"
        failure = decide_end(chat.format, log.last, [], "failed")
        return await store({**failure, "error": f"The answer {problem} be stored."})


def _unknown_events(events: list[Any]) -> AnswerError:
    message = (
        f"{len(events)} events of an answer do not fit the chat's format, and are not shown. "
        f"The first is {serialize(events[0]).decode():.200}. Check that answer returns events of "
        "this format"
    )
    return AnswerError("not_event_stream", message)


def _expire(chat: Address, id: str) -> None:
    spawn(_delete_ended_run(chat, id), chat.options.report)


async def _delete_ended_run(chat: Address, id: str) -> None:
    """Deletes a run only if the log still contains its end. A restore may have undone that."""
    if (log := await read_log(chat.log, LAST)) and log.last.get("end") == id:
        await delete_run(chat, id)


async def read_settled(chat: Address) -> Current:
    """Reads the history, and settles its run first if that has ended."""

    async def attempt() -> Current | None:
        history = await read_history(chat)
        if not history or not is_turn(history.last):
            return Current(history)
        run = await inspect_run(chat, history.last)
        if run and not run.has_ended:
            return Current(history, run.events)
        settled = await append_end(chat, history, run)
        return Current(history, unsaved=settled) if settled.refusal else None

    return await until_decided(chat.log, attempt)
