"""Rules that only the package's own formats define, with their defaults for other formats.

Pending answers are approvals and tool results that no run has used yet. The last record lists them
beside the unchanged message, so the answers of several devices add up.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from ._errors import ChatError
from ._json import Members
from ._types import ChatFormat, Ending, Message

Collector = Callable[[Message, list[Members], list[Any]], tuple[list[Members], Message]]
"""Adds answers to the pending ones. Returns all answers, and the message that shows them."""


def collector_of(format: ChatFormat) -> Collector | None:
    """The function for pending answers, if the format has tool calls."""
    return getattr(format, "_collect", None)


def with_answers(format: ChatFormat, messages: list[Message], answers: list[Any]) -> list[Message]:
    """The messages with these answers in the last one. Answers that do not fit are skipped."""
    collect = collector_of(format)
    if not (collect and messages and answers):
        return messages
    collected: list[Members] = []
    message = messages[-1]
    for answer in answers:
        with suppress(ChatError):
            collected, message = collect(messages[-1], collected, [answer])
    return [*messages[:-1], message]


def has_content(format: ChatFormat, message: Message) -> bool:
    """Whether an unfinished answer is worth more than the answer that it would replace."""
    check = getattr(format, "_has_content", None)
    return bool(check(message)) if check else True


def empty_answer(format: ChatFormat, id: str, metadata: object) -> list[Message]:
    """The message to store for a run without output, if its metadata says why."""
    make: Callable[[str, object], list[Message]] | None = getattr(format, "_empty_answer", None)
    return make(id, metadata) if make else []


def mark_end(format: ChatFormat, message: Message, how: Ending, base: Message | None) -> Message:
    """Corrects an answer's marks by the facts of its run. `base` is the message it continues."""
    mark: Callable[..., Message] | None = getattr(format, "_mark_end", None)
    return mark(message, how, base) if mark else message


def close_unstarted(
    format: ChatFormat, message: Message, stored: Message, browser_tools: Collection[str]
) -> Message:
    """Closes the calls whose approval no run has used. `stored` lacks these approvals."""
    close: Callable[..., Message] | None = getattr(format, "_close_unstarted", None)
    return close(message, stored, browser_tools) if close else message


def for_model(format: ChatFormat, message: Message) -> list[Message]:
    """A message without the parts that providers refuse. Empty if no part remains."""
    convert: Callable[[Message], list[Message]] | None = getattr(format, "_for_model", None)
    return convert(message) if convert else [message]


def problem_of(format: ChatFormat, message: Message) -> str | None:
    """The reason why a message of the application is malformed, if there is one."""
    check: Callable[[Message], str | None] | None = getattr(format, "_problem_of", None)
    return check(message) if check else None


def with_stored_files(format: ChatFormat, stored: list[Message]) -> ChatFormat:
    """The same format, whose questions may also have the files of stored questions."""
    extend: Callable[[list[Message]], ChatFormat] | None = getattr(format, "_with_files", None)
    return extend(stored) if extend else format


def events_are_text(format: ChatFormat) -> bool:
    """Whether each event is a piece of text."""
    return bool(getattr(format, "_events_are_text", False))
