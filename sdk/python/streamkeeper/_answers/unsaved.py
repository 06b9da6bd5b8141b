"""The parts of a chat that a page may know before the history does.

The npm package's unsaved.ts has the same rules. No I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from .untrusted import Members, any_parts, members_of

Message = dict[str, Any]

_PENDING = ("input-streaming", "input-available", "approval-requested", "approval-responded")
"""The states of a tool call of the AI SDK, until it has a result."""


def ids_of(messages: Sequence[Message]) -> list[object]:
    """The id of each message."""
    return [message.get("id") for message in messages]


def is_answer(message: Message) -> bool:
    """Whether a message has the role of the model."""
    return message.get("role") == "assistant"


def is_same(a: Message, b: Message) -> bool:
    """An edit keeps the id of its question, so the content counts too."""
    return all(a.get(name) == b.get(name) for name in ("id", "parts", "content"))


def counterparts(answer: Message, copy: Message) -> list[tuple[Any, Members | None]]:
    """Pairs each part of an answer with the same tool call in a page's copy, if there is one.

    Some providers use an id again in a later step, so calls with one id are paired in their order.
    """
    unpaired = list(any_parts(copy))
    pairs = []
    for part in any_parts(answer):
        id = _call_id(part)
        at = next((n for n, other in enumerate(unpaired) if id and _call_id(other) == id), None)
        pairs.append((part, None if at is None else unpaired.pop(at)))
    return pairs


def with_unsaved(stored: Sequence[Message], shown: Sequence[Message]) -> list[Message]:
    """The history, with the page's tool results or its copy of an answer that was not saved."""
    last = stored[-1]
    if last.get("id") not in ids_of(shown):
        return list(stored)
    copy, *later = shown[ids_of(shown).index(last["id"]) :]
    if is_answer(last):
        parts = [_further(part, own) for part, own in counterparts(last, copy)]
        return [*stored[:-1], {**last, "parts": parts} if parts else last]
    is_unsaved = bool(later) and is_answer(later[0]) and later[0]["id"] not in ids_of(stored)
    return [*stored, later[0]] if is_unsaved and is_same(last, copy) else list(stored)


def _further(part: Any, own: Members | None) -> Any:
    return own if own and _progress(own) > _progress(part) else part


def _call_id(part: object) -> object:
    return members_of(part).get("toolCallId")


def _progress(part: Members) -> int:
    return _PENDING.index(part["state"]) if part.get("state") in _PENDING else len(_PENDING)
