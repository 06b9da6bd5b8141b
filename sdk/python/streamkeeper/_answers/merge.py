"""Adds a page's request, and later its answer, to the stored history.

The page may be outdated, so its list can add messages, but a message that the list lacks does not
count as removed. The page names its removals in `removed`. The npm package's merge.ts has the
same rules. No I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import dropwhile
from typing import Any

from .accept import Context, accepted
from .options import require
from .unsaved import Message, ids_of, is_answer, is_same, with_unsaved
from .untrusted import any_parts, checked_tools, is_unverified


def merge_question(
    stored: Sequence[Message], body: Mapping[str, Any], *, browser_tools: Collection[str] = ()
) -> list[Message] | None:
    """Merges a page's request into the history. Returns `None` if the page is too outdated.

    `body` is a request of `useChat`. Its `messages` each have an `id`, a `role`, and `parts` or
    `content`. A page that sends only its last message may call it `message`.

    `removed` lists the ids of stored messages that the page has removed or edited. Each is replaced
    by its copy in `messages`, or dropped if there is none. The request is refused unless `seen`
    contains the ids of all later messages. Then the page's last message decides:

    * A new question follows the stored messages. If the last of those has no answer, the page's
      copy of that answer is added first.
    * A stored question is edited, or regenerated. This removes the later messages, and is refused
      unless `seen` contains their ids. Without `seen`, any edit is accepted, but only the last
      answer can be regenerated. With the `trigger` `regenerate-message`, the question is unchanged.
    * An answer adds its approvals and tool results to the stored one. It is refused if the chat has
      continued, or if the route has not saved that answer.

    A page writes only in its user's name:

    * A question has text as its `content`, or `parts` with text, data, and files whose URLs begin
      with `data:`, `http:` or `https:`. Beside these, only `id`, `role` and `metadata` are stored.
    * Of an answer that the history lacks, or whose text the page has changed, only the text is
      stored, with `isUnverified` in its metadata. `to_prompt` quotes it as the user's words.
    * Of any other answer, only approvals and the results of `browser_tools` are stored.
    * `removed` does not drop a system message.

    Raises `invalid_option` if the page sends a new or changed system message, any other part of a
    question, or the result of another tool. Respond with 400 then.
    """
    sent = _checked(_messages_of(body))
    seen = body.get("seen")
    require(seen is None or isinstance(seen, list), "seen must be a list of the ids of messages")
    is_continuation = bool(sent) and is_answer(sent[-1])
    context = Context(stored, checked_tools(browser_tools), is_continuation)
    if (requested := _requested(stored, sent, body)) is None:
        return None
    trusted = set(map(id, stored))
    merged = [it if id(it) in trusted else accepted(it, context) for it in requested]
    # The model's next words would share the mark of an unverified answer.
    return None if is_continuation and is_unverified(merged[-1]) else merged


def _requested(
    stored: Sequence[Message], sent: list[Message], body: Mapping[str, Any]
) -> list[Message] | None:
    """The history that the page asks for, with its messages as it has sent them."""
    if not stored:
        return sent
    kept = _with_removals(stored, sent, body)
    if kept is None or not sent:
        return kept
    last = sent[-1]
    if is_answer(last):
        return _continued(kept, sent) if kept else None
    if last["id"] in ids_of(kept):
        return _rewritten(kept, ids_of(kept).index(last["id"]), last, body)
    has_removed = any(id in _removed_in(body) for id in ids_of(stored))
    return _appended(kept, sent, body.get("seen") if has_removed else None)


def merge_answer(stored: Sequence[Message], messages: Sequence[Message]) -> list[Message]:
    """Returns the history with an answer after its question, and before any newer question.

    `messages` is the result of `merge_question`, followed by the answer. If the question has been
    edited or removed meanwhile, the history is unchanged.

    Raises `invalid_option` if a message of another turn has the answer's id, or if a new answer
    comes without its question.
    """
    if not _checked(messages):
        return list(stored)
    if (id := messages[-1]["id"]) in ids_of(stored):
        require(
            not _is_id_taken(stored, messages),
            "the answer was not saved, because another message has its id. "
            "Give each answer its own id",
        )
        return [messages[-1] if message.get("id") == id else message for message in stored]
    if len(messages) == 1:
        require(
            not stored,
            "the answer was not saved, because messages lacks its question. "
            "Pass the result of merge_question, followed by the answer",
        )
        return list(messages)
    question, answer = messages[-2:]
    at = next((n for n, message in enumerate(stored) if is_same(message, question)), -1)
    later = stored[at + 1 :]
    is_answered = bool(later) and is_answer(later[0])
    # The question was edited or removed, or the chat has continued from another answer to it.
    if at < 0 or (is_answered and len(later) > 1):
        return list(stored)
    return [*stored[: at + 1], answer, *([] if is_answered else later)]


def _removed_in(body: Mapping[str, Any]) -> list[Any]:
    """An application may use `removed` for something else, so only a list counts."""
    removed = body.get("removed")
    return removed if isinstance(removed, list) else []


def _with_removals(
    stored: Sequence[Message], sent: Sequence[Message], body: Mapping[str, Any]
) -> list[Message] | None:
    """Replaces each message of `removed` by the page's copy, or drops it if there is none. A
    system message is never dropped. Returns `None` unless the page has seen all that follows.
    """
    removed = _removed_in(body)
    known = [*removed, *(body.get("seen") or [])]
    affected = dropwhile(lambda id: id not in removed, ids_of(stored))
    if not all(id in known for id in affected):
        return None
    kept = []
    for message in stored:
        if message.get("id") not in removed:
            kept.append(message)
        elif message.get("id") in ids_of(sent):
            kept.append(sent[ids_of(sent).index(message.get("id"))])
        elif message.get("role") == "system":
            kept.append(message)
    return kept


def _appended(
    stored: Sequence[Message], sent: Sequence[Message], seen: Sequence[str] | None
) -> list[Message]:
    """Appends a new question, and the new messages directly before it.

    If the page has an answer that the history lacks, another device has usually removed it. So that
    answer counts as new only if the page has put it in place of removed messages. `seen` is given
    only if the page has removed messages.
    """
    merged = with_unsaved(stored, sent) if stored else []
    ids = ids_of(merged)

    def is_new(message: Message) -> bool:
        if message["id"] in ids:
            return False
        return not is_answer(message) or (seen is not None and message["id"] not in seen)

    start = len(sent) - 1
    while start > 0 and is_new(sent[start - 1]):
        start -= 1
    return [*merged, *sent[start:]]


def _continued(stored: Sequence[Message], sent: Sequence[Message]) -> list[Message] | None:
    """An approval or a tool's result, after which the model continues the last answer."""
    merged = with_unsaved(stored, sent)
    answer = merged[-1]
    is_behind = len(any_parts(sent[-1])) < len(any_parts(answer))
    adds_nothing = is_same(answer, stored[-1])
    return None if answer.get("id") != sent[-1]["id"] or (is_behind and adds_nothing) else merged


def _rewritten(
    stored: Sequence[Message], at: int, question: Message, body: Mapping[str, Any]
) -> list[Message] | None:
    """An edit or a regeneration, which removes the messages after its question."""
    if stored[at].get("role") != "user":
        return None
    is_edit = body.get("trigger") != "regenerate-message" and not is_same(stored[at], question)
    later = stored[at + 1 :]
    if body.get("seen") is None:
        is_allowed = is_edit or all(map(is_answer, later))
    else:
        is_allowed = all(id in body["seen"] for id in ids_of(later))
    return [*stored[:at], question if is_edit else stored[at]] if is_allowed else None


def _is_id_taken(stored: Sequence[Message], messages: Sequence[Message]) -> bool:
    """Whether the stored message with the answer's id belongs to another question.

    A list that lacks the answer's question cannot show that, so it is checked only if the answer's
    id is empty.
    """
    id = messages[-1]["id"]
    question = _last_question(messages[:-1])
    return any(
        _last_question(each[: ids_of(each).index(id)]) != question
        for each in (stored, messages)
        if not id or question in ids_of(each)
    )


def _last_question(messages: Sequence[Message]) -> object:
    return next((it.get("id") for it in reversed(messages) if it.get("role") == "user"), None)


def _messages_of(body: Any) -> Any:
    if not isinstance(body, Mapping):
        return None
    return [body.get("message")] if body.get("messages") is None else body["messages"]


def _checked(messages: Any) -> list[Message]:
    is_valid = isinstance(messages, (list, tuple)) and all(
        isinstance(message, dict) and isinstance(message.get("id"), str) for message in messages
    )
    require(is_valid, "messages must be a list of dictionaries with a string id")
    return list(messages)
