"""Adds a page's request, and later its answer, to the stored history.

The page may be outdated, so its list only says what is new. The npm package's merge.js and
unsaved.js have the same rules. No I/O.
"""

from __future__ import annotations

from typing import Any, Dict, Mapping, Sequence

from .._client.options import require

Message = Dict[str, Any]

_PENDING = ("input-streaming", "input-available", "approval-requested", "approval-responded")
"""The states of a tool call of the AI SDK, until it has a result."""


def merge_question(stored: Sequence[Message], body: Mapping[str, Any]) -> list[Message] | None:
    """Returns the history with a page's request, or `None` if the page is too outdated for it.

    `body` is a request of `useChat`. Its `messages` each have an `id`, a `role`, and `parts` or
    `content`. The last one decides:

    * A new question follows the stored messages. If the last of those has no answer, the page's
      copy of that answer is added first.
    * A stored question is edited, or regenerated. This removes the later messages, and is refused
      unless `seen` contains their ids. Without `seen`, any edit is accepted, but only the last
      answer can be regenerated. With the `trigger` `regenerate-message`, the question is unchanged.
    * An answer adds its approvals and tool results to the stored one. It is refused if the chat has
      continued.
    """
    sent = _checked(body.get("messages") if isinstance(body, Mapping) else None)
    seen = body.get("seen")
    require(seen is None or isinstance(seen, list), "seen must be a list of the ids of messages")
    if not stored or not sent:
        return [*stored, *sent]
    if _is_answer(sent[-1]):
        return _continued(stored, sent)
    ids = _ids(stored)
    if sent[-1]["id"] in ids:
        return _rewritten(stored, ids.index(sent[-1]["id"]), body)
    # Earlier messages that the history lacks were removed by another device.
    start = len(sent) - 1
    while start > 0 and not _is_answer(sent[start - 1]) and sent[start - 1]["id"] not in ids:
        start -= 1
    return [*_with_unsaved(stored, sent), *sent[start:]]


def merge_answer(stored: Sequence[Message], messages: Sequence[Message]) -> list[Message]:
    """Returns the history with an answer after its question, and before any newer question.

    `messages` is the result of `merge_question`, followed by the answer. If the question has been
    edited or removed meanwhile, the history is unchanged.
    """
    if _checked(messages) and (id := messages[-1]["id"]) in _ids(stored):
        return [messages[-1] if message.get("id") == id else message for message in stored]
    if len(messages) <= 1:
        return list(stored or messages)
    question, answer = messages[-2:]
    at = next((n for n, message in enumerate(stored) if _is_same(message, question)), -1)
    later = stored[at + 1 :]
    is_answered = bool(later) and _is_answer(later[0])
    # The question was edited or removed, or the chat has continued from another answer to it.
    if at < 0 or (is_answered and len(later) > 1):
        return list(stored)
    return [*stored[: at + 1], answer, *([] if is_answered else later)]


def _continued(stored: Sequence[Message], sent: Sequence[Message]) -> list[Message] | None:
    """An approval or a tool's result, after which the model continues the last answer."""
    merged = _with_unsaved(stored, sent)
    answer = merged[-1]
    is_behind = len(_parts(sent[-1])) < len(_parts(answer))
    adds_nothing = _is_same(answer, stored[-1])
    return None if answer.get("id") != sent[-1]["id"] or (is_behind and adds_nothing) else merged


def _rewritten(stored: Sequence[Message], at: int, body: Mapping[str, Any]) -> list[Message] | None:
    """An edit or a regeneration, which removes the messages after its question."""
    question = body["messages"][-1]
    is_edit = body.get("trigger") != "regenerate-message" and not _is_same(stored[at], question)
    removed = stored[at + 1 :]
    if body.get("seen") is None:
        is_allowed = is_edit or all(map(_is_answer, removed))
    else:
        is_allowed = all(id in body["seen"] for id in _ids(removed))
    return [*stored[:at], question if is_edit else stored[at]] if is_allowed else None


def _with_unsaved(stored: Sequence[Message], shown: Sequence[Message]) -> list[Message]:
    """The history, with the page's tool results or its copy of an answer that was not saved."""
    last = stored[-1]
    if last.get("id") not in _ids(shown):
        return list(stored)
    copy, *later = shown[_ids(shown).index(last["id"]) :]
    if _is_answer(last):
        parts = [_further(part, copy) for part in _parts(last)]
        return [*stored[:-1], {**last, "parts": parts} if parts else last]
    is_unsaved = bool(later) and _is_answer(later[0]) and later[0]["id"] not in _ids(stored)
    return [*stored, later[0]] if is_unsaved and _is_same(last, copy) else list(stored)


def _further(part: Any, copy: Message) -> Any:
    """A stored part, or the same tool call in the page's copy if that has advanced further."""
    id = _call_id(part)
    own = next((other for other in _parts(copy) if id and _call_id(other) == id), None)
    return own if own and _progress(own) > _progress(part) else part


def _call_id(part: object) -> object:
    return part.get("toolCallId") if isinstance(part, dict) else None


def _progress(part: Mapping[str, Any]) -> int:
    return _PENDING.index(part["state"]) if part.get("state") in _PENDING else len(_PENDING)


def _parts(message: Message) -> list[Any]:
    parts = message.get("parts")
    return parts if isinstance(parts, list) else []


def _ids(messages: Sequence[Message]) -> list[object]:
    return [message.get("id") for message in messages]


def _is_answer(message: Message) -> bool:
    return message.get("role") == "assistant"


def _is_same(a: Message, b: Message) -> bool:
    """An edit keeps the id of its question, so the content counts too."""
    return all(a.get(name) == b.get(name) for name in ("id", "parts", "content"))


def _checked(messages: Any) -> list[Message]:
    is_valid = isinstance(messages, (list, tuple)) and all(
        isinstance(message, dict) and isinstance(message.get("id"), str) for message in messages
    )
    require(is_valid, "messages must be a list of dictionaries with a string id")
    return list(messages)
