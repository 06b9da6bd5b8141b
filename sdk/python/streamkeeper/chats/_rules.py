"""Pure functions from the log and a request to the next record. sdk/cases/chats has their cases."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Any

from .._answers.untrusted import is_unverified
from ._errors import ChatError, busy, invalid, stale
from ._extensions import (
    close_unstarted,
    collector_of,
    empty_answer,
    has_content,
    mark_end,
    with_answers,
)
from ._formats.calls import check_results
from ._formats.marks import is_unexplained
from ._json import Members, is_equal, member, omit, pick
from ._metadata import metadata_of
from ._records import Record, State, base_of, draft_of, ids_of, is_turn, replay, run_of, subject_of
from ._requests import Request
from ._types import ChatFormat, Ending, Message

_TITLE_LENGTH = 80
_RECENT_CLAIMS = 100
"""Newest turns whose repetition a checkpoint recognizes, even if their answers are gone."""


def decide_turn(
    format: ChatFormat,
    chat: State,
    request: Request,
    fresh: Members,
    browser_tools: Collection[str] = (),
) -> dict[str, Record]:
    """The turn to `append`, or the run of an equal request to `join`. Raises a refusal.

    `fresh` has the members `run`, `reply`, `at` and `wait` of a new turn. The request may contain
    results only for `browser_tools`.
    """
    kind = request.kind
    key = f"ask {request.id}" if kind == "ask" else f"{kind} {request.id} {request.seen or '-'}"
    if known := chat.claims.get(key):
        if not _is_repetition(format, known, request):
            raise stale()
        return {"join": pick(known, "run", "reply")}
    if kind != "ask" and request.seen != run_of(chat.last):
        raise stale()
    if is_turn(chat.last):
        raise busy()
    if _drops_unseen(chat, request):
        raise stale()
    # The answers of a stale tab belong to calls that have been closed since.
    given = request.answers if request.seen == run_of(chat.last) else []
    check_results(chat.messages[-1] if chat.messages else None, given, browser_tools)
    if kind == "continue":
        change = _continuation(format, chat, request)
    else:
        change = _new_answer(format, chat, request, given, browser_tools)
    return {"append": {**fresh, "kind": kind, "key": key, "tab": request.tab, **change}}


def _drops_unseen(chat: State, request: Request) -> bool:
    """Whether the application has added messages that the tab has not shown.

    They change no run, so `seen` still matches. The tab knows of its own question, and of the
    answer of the run `seen`.
    """
    if request.last_seen is None or request.kind not in ("edit", "regenerate"):
        return False
    known = (request.last_seen, request.id, chat.last.get("reply"))
    return any(id not in known for id in list(ids_of(chat.messages))[-1:])


def _is_repetition(format: ChatFormat, known: Members, request: Request) -> bool:
    if request.kind == "regenerate":
        return True
    if not known.get("after"):
        # After a checkpoint or a rewrite the request is unknown. That of another tab may differ.
        return known.get("tab") in (None, request.tab)
    if request.kind != "continue":
        return is_equal(known["after"], request.message)
    message = _answered(format, known["before"], known["pending"], request.answers)
    return is_equal(known["after"], message)


def _answered(
    format: ChatFormat, message: Message, pending: list[Members] | None, given: list[Any]
) -> Message:
    """The message with the pending and the given answers, which must leave no call open."""
    if pending and (collect := collector_of(format)):
        given, _ = collect(message, pending, given)
    return format.answer(message, given)


def _place_to_continue(chat: State, id: str) -> int:
    """The index of an answer, which must be the last message and must not be stopped."""
    if chat.last.get("how") == "stopped" and chat.last.get("reply") == id:
        raise ChatError("stopped", "The answer was stopped.")
    message = chat.messages[-1] if chat.messages else {}
    if member(message, "id") != id or member(message, "role") != "assistant":
        raise stale()
    # The model's next words would share the mark.
    if is_unverified(message):
        raise invalid("an unverified answer cannot be continued")
    return len(chat.messages) - 1


def _continuation(format: ChatFormat, chat: State, request: Request) -> Members:
    place = _place_to_continue(chat, request.id)
    message = _answered(format, chat.messages[place], chat.last.get("answers"), request.answers)
    return {"from": place, "messages": [message], "place": place, "reply": request.id}


def _new_answer(
    format: ChatFormat,
    chat: State,
    request: Request,
    given: list[Any],
    browser_tools: Collection[str],
) -> Members:
    old = chat.messages
    question = _place_of_question(old, request)
    earlier = [entry.repaired(format) for entry in chat.entries[:question]]
    if question == len(old):
        earlier[-1:] = _closed_end(format, chat, given, browser_tools)
    changed = (index for index, message in enumerate(earlier) if message != old[index])
    place = question + 1
    if request.kind != "regenerate":
        start = next(changed, question)
        return {"from": start, "messages": [*earlier[start:], request.message], "place": place}
    # A regeneration drops nothing yet. Its end record does, if there is a new answer.
    start = next(changed, len(old))
    messages = (earlier + old[question:])[start:]
    return {"from": start, "messages": messages, "place": place, **pick(chat.last, "answers")}


def _closed_end(
    format: ChatFormat,
    chat: State,
    given: Sequence[Any] = (),
    browser_tools: Collection[str] | None = None,
) -> list[Message]:
    """The last message, if any, with the pending and the given answers, and no open parts.

    If `browser_tools` are unknown, any approved tool may have run in a browser.
    """
    stored = chat.messages[-1:]
    messages = with_answers(format, stored, [*chat.last.get("answers", ()), *given])
    if browser_tools is not None:
        messages = [close_unstarted(format, it, stored[0], browser_tools) for it in messages]
    return [format.repair(it) for it in messages]


def _place_of_question(messages: list[Message], request: Request) -> int:
    ids = [member(message, "id") for message in messages]
    if request.kind != "ask" and request.replaces is None:
        if request.id not in ids or messages[ids.index(request.id)].get("role") != "user":
            raise stale()
        return ids.index(request.id)
    if request.id in ids or request.replaces not in (None, *ids):
        raise stale()
    if request.replaces is None:
        return len(ids)
    return _after_instructions(messages, ids.index(request.replaces))


def _after_instructions(messages: list[Message], place: int) -> int:
    """The first place from which a page may drop messages.

    It drops a system message only together with an earlier question, so it can never remove the
    instructions at the start of a chat.
    """
    roles = [*(member(message, "role") for message in messages[place:]), "user"]
    ends = (index + 1 for index in range(roles.index("user")) if roles[index] == "system")
    return place + max(ends, default=0)


def decide_answers(
    format: ChatFormat, chat: State, request: Request, browser_tools: Collection[str] = ()
) -> Record | None:
    """The record that stores answers without calling the model. `None` if all are stored."""
    if not (collect := collector_of(format)):
        raise invalid("this chat takes answers only with a continuation")
    if request.seen != run_of(chat.last):
        raise stale()
    if is_turn(chat.last):
        raise busy()
    place = _place_to_continue(chat, request.id)
    check_results(chat.messages[place], request.answers, browser_tools)
    pending = chat.last.get("answers", [])
    answers, _ = collect(chat.messages[place], pending, request.answers)
    if is_equal(answers, pending):
        return None
    return {**_end_of(chat.last), "from": place, "messages": chat.messages[-1:], "answers": answers}


def decide_addition(format: ChatFormat, chat: State, given: list[Message]) -> Record | None:
    """The record that adds the application's messages at the end. `None` if none is new.

    A message that the user has removed or replaced is not new.
    """
    # A message without an id is new if the one before it is. The first ones follow the first id.
    nearest_id = next(iter(ids_of(given)), None)
    added = []
    for message in given:
        nearest_id = message.get("id") or nearest_id
        if nearest_id not in chat.ids:
            added.append(message)
    if not added:
        return None
    if is_turn(chat.last):
        raise busy()
    # Only the last message can be continued, so its open calls are closed.
    closed = _closed_end(format, chat)
    changed = [] if is_equal(closed, chat.messages[-1:]) else closed
    start = len(chat.messages) - len(changed)
    return {**_end_of(chat.last), "from": start, "messages": changed + added}


def _end_of(last: Record) -> Members:
    """The members that describe the newest run. Each record between two runs repeats them."""
    return pick(last, "end", "how", "reply", "tab", "count", "error", "metadata")


def decide_end(format: ChatFormat, turn: Record, events: list[Any], closed_as: Ending) -> Record:
    """The record that ends a turn whose run has ended."""
    draft = draft_of(format, turn)
    unknown = [event for event in events if not draft.push(event)]
    messages = draft.messages()
    error = draft.error
    if error is None and unknown and (len(unknown) == len(events) or not messages):
        error = "The answer does not have the format of this chat."
    how = "failed" if closed_as == "done" and error is not None else closed_as
    length = turn["from"] + len(turn["messages"])
    replaces_answer = turn["kind"] == "regenerate" and length > turn["place"]
    if not messages and not replaces_answer:
        messages = empty_answer(format, turn["reply"], metadata_of(events))
    elif how != "done":
        if replaces_answer:
            messages = [message for message in messages if has_content(format, message)]
        messages = [format.repair(message) for message in messages]
    messages = [mark_end(format, message, how, base_of(turn)) for message in messages]
    # A stop of a waiting answer calls `on_end` again, when the run may be deleted.
    is_waiting = how == "done" and any(map(format.is_waiting, messages))
    lacks_cause = length == turn["place"] and is_unexplained(metadata_of(events))
    record = {
        "from": turn["place"] if messages else length,
        "messages": messages,
        "end": turn["run"],
        "how": how,
        **pick(turn, "reply", "tab"),
        "count": len(events),
        "error": error,
        "unknown": unknown or None,
        "metadata": metadata_of(events) if is_waiting else None,
        "unexplained": [subject_of(turn)] if lacks_cause else None,
        "answers": None if messages else turn.get("answers"),
    }
    return pick(record, *record)


def decide_stop(format: ChatFormat, last: Record, id: str) -> Members:
    """The effect of a stop: the run to `close`, a record to `append`, or only `stopped`."""
    if last.get("reply") != id:
        return {"stopped": False}
    if is_turn(last):
        return {"close": last["run"]}
    messages = with_answers(format, last["messages"], last.get("answers", []))
    message = messages[-1] if messages else {}
    if last.get("how") != "done" or member(message, "id") != id or not format.is_waiting(message):
        return {"stopped": last.get("how") == "stopped"}
    change = {"from": last["from"] + len(messages) - 1, "messages": [format.repair(message)]}
    return {"append": {**change, **_end_of(last), "how": "stopped"}}


def checkpoint_of(chat: State, record: Record) -> Record:
    """A record that has the effect of `record`, and replaces all earlier records."""
    messages = chat.messages[: record["from"]] + record["messages"]
    retained = {"claims": _claims_of(chat, messages), **_dropped_of(chat, messages)}
    unexplained = _unexplained_of(replay([record], chat), messages)
    return {**record, "from": 0, "messages": messages, **retained, **unexplained}


def _dropped_of(chat: State, messages: list[Message]) -> Members:
    """The member by which a checkpoint retains the ids of messages that are gone."""
    dropped = sorted(chat.ids - set(ids_of(messages)))
    return {"dropped": dropped} if dropped else {}


def _unexplained_of(chat: State, messages: list[Message]) -> Members:
    """The member by which a checkpoint retains the unexplained failures."""
    unexplained = [id for id in ids_of(messages) if id in chat.unexplained]
    return {"unexplained": unexplained} if unexplained else {}


def _claims_of(chat: State, messages: list[Message]) -> list[Members]:
    """The claims that a checkpoint retains. `remove` needs the runs of each remaining answer."""
    ids = {str(member(message, "id")) for message in messages}
    return [
        pick(claim, "key", "run", "reply", *([] if key.startswith("ask ") else ["tab"]))
        for index, (key, claim) in enumerate(chat.claims.items())
        if claim["reply"] in ids or index >= len(chat.claims) - _RECENT_CLAIMS
    ]


def decide_removal(chat: State, id: str) -> Record:
    """A checkpoint without one message. All records before it can be erased."""
    if is_turn(chat.last):
        raise busy()
    is_last = bool(chat.messages) and member(chat.messages[-1], "id") == id
    messages = [message for message in chat.messages if member(message, "id") != id]
    return {
        **omit(_end_of(chat.last), "error", "metadata"),
        **(pick(chat.last, "metadata") if chat.last.get("reply") in ids_of(messages) else {}),
        **({} if is_last else pick(chat.last, "answers")),
        "from": 0,
        "messages": messages,
        "claims": _claims_of(chat, chat.messages),
        **_unexplained_of(chat, messages),
        **_dropped_of(chat, messages),
    }


def decide_partial_removal(records: list[Record | None], id: str) -> tuple[Record, int]:
    """A removal for a chat that does not fit one append, and the number of records it replaces.

    These are the last records of the log, beginning with the first that contains the message.
    """
    removal = decide_removal(replay(records), id)
    containing = (
        index
        for index, record in enumerate(records)
        if record and any(member(message, "id") == id for message in record["messages"])
    )
    replaced = records[next(containing, len(records)) :]
    start = min([len(removal["messages"]), *(record["from"] for record in replaced if record)])
    return {**removal, "from": start, "messages": removal["messages"][start:]}, len(replaced)


def title_of(format: ChatFormat, messages: list[Message]) -> str:
    """The start of the first question. It has no control characters, so an import accepts it."""
    text = next(
        (format.text(message) for message in messages if member(message, "role") == "user"), ""
    )
    return re.sub(r"[\x00-\x20\x7f-\x9f]+", " ", text).strip(" ")[:_TITLE_LENGTH]
