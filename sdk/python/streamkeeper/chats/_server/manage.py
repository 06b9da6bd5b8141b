"""The functions by which the application reads and changes a chat without a turn."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ..._answers.errors import AnswerError
from .._deltas import with_overlap
from .._extensions import with_answers
from .._json import as_stored
from .._records import NO_CHAT, Record, State, draft_of, is_turn, replay, run_of
from .._rules import decide_addition, decide_partial_removal, decide_removal
from .._types import Message
from .address import Address
from .cache import History
from .history import commit, known_messages
from .log import (
    all_of,
    append,
    create_log,
    erase_all,
    erase_before,
    erase_deleted,
    find,
    foreign_log,
    read_log,
    trim,
    until_decided,
)
from .ownership import Judged, is_run_name, judge_chat, judge_kept, judge_log
from .rows import delete_row, erase_titles, stored_row_types, write_row, write_title
from .runs import delete_run, now
from .settle import read_settled, report_unsettled
from .streams import is_listing_refused, names_below


async def load(chat: Address) -> list[Message]:
    """The messages as a tab shows them now. The cache shares them, so they must not be changed."""
    history, events, unsaved = await read_settled(chat)
    if not history:
        return []
    state = replay([as_stored(unsaved.record)], history.state) if unsaved else history.state
    if not is_turn(state.last):
        return with_answers(chat.format, state.messages, state.last.get("answers", []))
    draft = draft_of(chat.format, state.last)
    for event in events:
        draft.push(event)
    answer: list[Message] = as_stored(draft.messages())
    return state.messages[: state.last["place"]] + answer


async def touch(chat: Address, at: int) -> bool:
    """Enters a chat into its owner's list. Returns whether it has messages."""
    if messages := await load(chat):
        await write_row(chat, messages, at)
    return bool(messages)


async def rename(chat: Address, title: str | None) -> bool:
    """Sets the title. Returns whether the chat exists."""
    if not await find(chat.log):
        return False
    await write_title(chat, title)
    return True


async def add(chat: Address, messages: list[Message], title: str | None, at: int) -> int:
    """Adds checked messages without a turn. Returns the number of those that were new."""
    is_title_stored = False

    async def attempt() -> tuple[State, int] | None:
        nonlocal is_title_stored
        history, _, unsaved = await read_settled(chat)
        if unsaved and unsaved.refusal:
            raise unsaved.refusal
        before = history.state if history else NO_CHAT
        if not (record := decide_addition(chat.format, before, messages)):
            return before, 0
        # A repetition leaves a listed chat as it is, so it could not make up for a missing title.
        if history and title is not None and not is_title_stored:
            await write_title(chat, title)
            is_title_stored = True
        if not (
            await commit(chat, history, record) if history else await create_log(chat.log, record)
        ):
            return None
        after = replay([record], before)
        return after, len(after.messages) - len(before.messages)

    state, count = await until_decided(chat.log, attempt)
    if not state.messages:
        return 0
    # A repetition completes a call that has failed, but undoes no later turn or `rename`.
    stored = [] if count else await stored_row_types(chat)
    if "chat" in stored:
        return 0
    if title is not None and not is_title_stored and "title" not in stored:
        await write_title(chat, title)
    await write_row(chat, state.messages, at)
    return count


async def delete(chat: Address) -> None:
    """Deletes each stream before the one that names it, so a failed call can be repeated."""
    log, answers = await judge_chat(chat, await _listed_runs(chat), is_named=True)
    if log and not log.last:
        raise foreign_log(chat.log)
    if log and log.verdict == "own" and log.last:
        await report_unsettled(chat, log.last)
    await all_of(*(_delete_if_own(chat, answer) for answer in answers))
    if log:
        await _delete_if_own(chat, log)
    chat.cache.delete(chat.log.url)
    await delete_row(chat)
    # A new question may have created the chat again, and written its row before that deletion.
    if (not log or log.verdict == "own") and await find(chat.log):
        await touch(chat, now())


async def remove(chat: Address, id: str) -> bool:
    """Removes a message, and erases its copies. A repetition completes a call that has failed."""
    was_found = False

    async def attempt() -> bool | None:
        nonlocal was_found
        history, _, unsaved = await read_settled(chat)
        if unsaved and unsaved.refusal:
            raise unsaved.refusal
        if not history or not (log := await judge_log(chat)) or log.verdict != "own":
            return False
        record = decide_removal(history.state, id)
        was_found = was_found or len(record["messages"]) < len(history.state.messages)
        if not (erase_records := await _append_removal(chat, history, record, id)):
            return None
        chat.cache.delete(chat.log.url)

        # A cluster cannot erase a stream after its deletion.
        if record.get("reply") == id:
            await erase_all(chat.run(record["end"]))
        if (kept := await judge_kept(chat, True)) and kept.verdict == "own":
            await erase_all(chat.kept)
            await kept.incarnation.delete()
        await delete_run(chat, run_of(record))
        claims = history.state.claims.values()
        runs = [chat.run(claim["run"]) for claim in claims if claim["reply"] == id]
        await all_of(
            erase_records(),
            erase_titles(chat, record["messages"]),
            *map(erase_deleted, [chat.kept, *runs]),
        )
        return was_found

    return await until_decided(chat.log, attempt)


async def _append_removal(
    chat: Address, history: History, checkpoint: Record, id: str
) -> Callable[[], Awaitable[None]] | None:
    """Returns the function that erases the replaced records, or `None` if the log has changed."""
    tail = history.tail
    known = known_messages(history)

    async def erase_earlier() -> None:
        # A cluster cannot erase what is trimmed, so the erasure comes first.
        await erase_before(tail)
        await trim(tail, tail.offset)

    async def erase_newest() -> None:
        if count:
            await erase_before(tail, count)

    try:
        return erase_earlier if await append(tail, with_overlap(checkpoint, known)) else None
    except AnswerError as error:
        if error.status != 413:
            raise
    log = await read_log(chat.log)
    if not log or log.tail.offset != tail.offset:
        return None
    record, count = decide_partial_removal(log.records, id)
    return erase_newest if await append(tail, with_overlap(record, known)) else None


async def _listed_runs(chat: Address) -> list[str]:
    """The runs that exist. A worker that dies during a claim leaves one that no record names."""
    try:
        return list(filter(is_run_name, await names_below(chat.kept.below("runs"))))
    except AnswerError as error:
        if is_listing_refused(error):
            return []
        raise


async def _delete_if_own(chat: Address, found: Judged) -> None:
    if found.verdict == "own":
        await found.incarnation.delete()
    elif found.verdict == "doubtful":
        message = (
            f"{found.incarnation.stream.url} may not belong to the deleted chat. It was not changed"
        )
        chat.options.report(AnswerError("refused", message))
