"""The records of a log, and the state that they add up to. sdk/js/src/chats/FORMAT.md describes
them.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from typing import Any, NamedTuple

from ._entries import Entry
from ._json import Members, are_texts, member, pick
from ._types import ChatFormat, Draft, Message

Record = dict[str, Any]

EMPTY: Record = {"from": 0, "messages": []}
"""The last record of a chat without records."""


class State(NamedTuple):
    """A chat after its last record. The cache shares states, so they are never changed."""

    messages: list[Message]
    entries: list[Entry]
    """One for each message."""
    last: Record
    claims: dict[str, Members]
    """By key. Until a checkpoint, they contain the last message `before` and `after` the turn."""
    ids: AbstractSet[str]
    """The ids of all messages that the chat contains or has contained."""
    gap: int | None = None
    """The index from which the messages are unknown, because records are missing."""
    unexplained: AbstractSet[str] = frozenset()
    """The ids of the questions whose run has ended without output, for an unknown cause."""


NO_CHAT = State([], [], EMPTY, {}, frozenset())


def names_run(record: Record) -> bool:
    """Whether a record is a turn or an end.

    An application's own record may also have `run` or `end`. It must not receive an end, and the
    stream that it names must not be changed.
    """
    return are_texts(
        member(record, "run", record.get("end")), member(record, "reply", record.get("how"))
    )


def is_turn(record: Record) -> bool:
    """A chat has a run in progress exactly if its last record is a turn."""
    return are_texts(record.get("run"), record.get("reply"))


def is_checkpoint(record: Record | None) -> bool:
    """Whether a record replaces all earlier ones."""
    return record is not None and "claims" in record and record["from"] == 0


def run_of(record: Record) -> str | None:
    """The newest run at the time of a record."""
    return (record.get("run") or record.get("end")) if names_run(record) else None


def subject_of(turn: Record) -> str:
    """The id of the question that a turn answers, or of the answer that it continues."""
    return str(turn["key"]).partition(" ")[2].partition(" ")[0]


def ids_of(messages: Sequence[Message]) -> list[str]:
    """The ids of messages. Saved messages may lack one."""
    ids = (member(message, "id") for message in messages)
    return [id for id in ids if isinstance(id, str) and id]


def replay(records: Sequence[Record | None], base: State = NO_CHAT) -> State:
    """Adds up records, from the start of a log or from an earlier state. `None` is erased."""
    messages = list(base.messages)
    entries = list(base.entries)
    claims = dict(base.claims)
    ids = set(base.ids)
    unexplained = set(base.unexplained)
    last = base.last
    gap = base.gap
    for index, record in enumerate(records):
        if record is None:
            continue
        before = messages[-1] if messages else None
        follows_erased = index > 0 and records[index - 1] is None
        gap = _gap_after(len(messages) if gap is None else gap, last, record, follows_erased)
        messages[record["from"] :] = record["messages"]
        entries[record["from"] :] = map(Entry, record["messages"])
        ids.update(record.get("dropped", ()), ids_of(record["messages"]))
        unexplained.update(record.get("unexplained", ()))
        if "claims" in record:
            claims = {claim["key"]: claim for claim in record["claims"]}
        if is_turn(record):
            claims[record["key"]] = {
                **pick(record, "key", "run", "reply", "tab"),
                "before": before,
                "pending": last.get("answers"),
                "after": messages[-1] if messages and not record.get("rewritten") else None,
            }
            if record.get("place") == len(messages):
                unexplained.discard(subject_of(record))
        last = record
    return State(messages, entries, last, claims, ids, gap, unexplained)


def _gap_after(known: int, last: Record, record: Record, follows_erased: bool) -> int | None:
    """A gap opens where a record builds on missing messages, until a later one replaces them."""
    if follows_erased and "claims" not in record and record.get("end") not in (None, run_of(last)):
        # The erased turn may have edited the question.
        known = min(known, max(0, record["from"] - 1))
    return known if record["from"] > known else None


def prompt_of(format: ChatFormat, chat: State, turn: Record) -> list[Message]:
    """The messages that the model receives. `chat` is the state after the turn."""
    entries = chat.entries if turn["kind"] == "continue" else chat.entries[: turn["place"]]
    return [message for entry in entries for message in entry.prompt(format)]


def mark_unexplained(prompt: list[Message], chat: State) -> list[Message]:
    """Tells `to_prompt` which questions lack an answer for an unknown cause.

    An empty answer could carry that mark too, but pages would show it, and providers would refuse
    it without `to_prompt`.
    """
    if not chat.unexplained:
        return prompt
    marked = list(prompt)
    for index, (message, following) in enumerate(itertools.pairwise(prompt)):
        has_failed = str(member(message, "id")) in chat.unexplained
        metadata = member(message, "metadata", {})
        if has_failed and member(following, "role") == "user" and isinstance(metadata, dict):
            marked[index] = {**message, "metadata": {**metadata, "isUnexplained": True}}
    return marked


def base_of(turn: Record) -> Message | None:
    """The message that a turn continues."""
    return turn["messages"][-1] if turn["kind"] == "continue" else None


def draft_of(format: ChatFormat, turn: Record) -> Draft:
    """The answer of a turn before its first event."""
    return format.draft(turn["reply"], base_of(turn))
