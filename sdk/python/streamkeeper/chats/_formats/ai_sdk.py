"""Chats in the format of the AI SDK."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from typing import Any

from ..._answers.untrusted import PART_RULE, question_part
from .._errors import invalid
from .._json import Members, are_texts, member, pick
from .._types import Draft, Message
from .calls import answer_calls, collect_answers, is_call, last_step, needs_answer, parts_of
from .draft import PartsDraft
from .marks import is_cut, is_refused
from .repair import close_part, close_unstarted, is_content, mark_end, parts_for_model, repair_parts


class AiSdk:
    """The UI messages and chunks of the AI SDK, which Pydantic AI also speaks."""

    _stored: Sequence[Message] = ()
    """The history, whose links the application has stored, and so may have any scheme."""

    def question(self, message: Message) -> Message:
        """Takes text, files and data, without options for the provider."""
        parts = [question_part(part, self._stored) for part in parts_of(message)]
        if None in parts:
            raise invalid(PART_RULE)
        if not parts:
            raise invalid("`message.parts` must be an array of objects, and not empty")
        return {**pick(message, "id", "role", "metadata"), "parts": parts}

    def _with_files(self, stored: list[Message]) -> AiSdk:
        extended = copy.copy(self)
        extended._stored = stored
        return extended

    def draft(self, id: str, base: Message | None) -> Draft:
        """Folds chunks into one message."""
        return PartsDraft(id, base)

    def answer(self, message: Message, answers: list[Any]) -> Message:
        """Requires one answer for each open call."""
        return {**message, "parts": answer_calls(parts_of(message), answers, _unanswered)}

    def _collect(
        self, message: Message, pending: list[Members], given: list[Any]
    ) -> tuple[list[Members], Message]:
        answers = collect_answers(parts_of(message), pending, given)
        parts = answer_calls(parts_of(message), answers, lambda part: part)
        return answers, {**message, "parts": parts}

    def repair(self, message: Message) -> Message:
        """Open calls become errors, and open approvals become denials."""
        parts = parts_of(message)
        return {**message, "parts": repair_parts(parts)} if parts else message

    def _has_content(self, message: Message) -> bool:
        return any(map(is_content, parts_of(message)))

    def _empty_answer(self, id: str, metadata: object) -> list[Message]:
        if not (is_refused(metadata) or is_cut(metadata)):
            return []
        return [{"id": id, "role": "assistant", "metadata": metadata, "parts": []}]

    _mark_end = staticmethod(mark_end)
    _close_unstarted = staticmethod(close_unstarted)

    def _for_model(self, message: Message) -> list[Message]:
        if member(message, "role") != "assistant":
            return [message]
        # `to_prompt` needs the mark, even if the answer is empty.
        if is_refused(message.get("metadata")):
            return [{**message, "parts": parts_for_model(parts_of(message))}]
        if not parts_of(message):
            return [] if message.get("parts") == [] else [message]
        parts = parts_for_model(parts_of(message))
        return [{**message, "parts": parts}] if parts else []

    def is_waiting(self, message: Message) -> bool:
        """Whether the last step has a call whose result the model has not seen."""
        calls = filter(is_call, last_step(parts_of(message)))
        return any(not call.get("providerExecuted") or "approval" in call for call in calls)

    def _problem_of(self, message: Message) -> str | None:
        parts = message.get("parts")
        is_valid = isinstance(parts, list) and all(map(_is_part, parts))
        return None if is_valid else "must have an array of UI message parts as its `parts`"

    def text(self, message: Message) -> str:
        """The text parts, or else the name of the first file."""
        parts = parts_of(message)
        text = " ".join(str(member(it, "text", "")) for it in parts if it.get("type") == "text")
        file = next((part for part in parts if part.get("type") == "file"), None)
        if text.strip() or not file:
            return text
        is_image = str(file.get("mediaType")).startswith("image")
        return str(file.get("filename") or ("Image" if is_image else "File"))


def _unanswered(part: Members) -> Members:
    """An approval counts for one run, because the next run would start the tool again."""
    if needs_answer(part):
        raise invalid("each open call needs an answer")
    return close_part(part) if is_call(part) and not part.get("providerExecuted") else part


def _is_part(part: object) -> bool:
    kind = member(part, "type")
    return are_texts(kind) and (
        kind not in ("text", "reasoning") or are_texts(member(part, "text"))
    )
