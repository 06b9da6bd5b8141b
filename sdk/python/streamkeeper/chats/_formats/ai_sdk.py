"""Chats in the format of the AI SDK."""

from __future__ import annotations

import copy
import re
from typing import Any, Sequence
from urllib.parse import urlsplit

from .._errors import invalid
from .._json import Members, are_texts, member, pick
from .._types import Draft, Message
from .calls import answer_calls, collect_answers, is_call, last_step, needs_answer, parts_of
from .draft import PartsDraft
from .marks import is_cut, is_refused
from .repair import close_part, is_content, parts_for_model, repair_parts


class AiSdk:
    """The UI messages and chunks of the AI SDK, which Pydantic AI also speaks."""

    _stored_urls: Sequence[object] = ()
    """Links that the application has stored, and so may have any scheme."""

    def question(self, message: Message) -> Message:
        """Takes text, files and data. Options for the provider are left out: they could name
        another user's files.
        """
        parts = [_question_part(part, self._stored_urls) for part in parts_of(message)]
        if not parts:
            raise invalid("`message.parts` must be an array of objects, and not empty")
        return {**pick(message, "id", "role", "metadata"), "parts": parts}

    def _with_files(self, stored: list[Message]) -> AiSdk:
        questions = (message for message in stored if member(message, "role") == "user")
        extended = copy.copy(self)
        extended._stored_urls = [part.get("url") for it in questions for part in parts_of(it)]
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


def _question_part(part: Members, stored_urls: Sequence[object]) -> Members:
    kind = member(part, "type")
    url = member(part, "url")
    if kind == "text" and are_texts(part.get("text")):
        return pick(part, "type", "text")
    if (
        kind == "file"
        and are_texts(url, part.get("mediaType"), member(part, "filename", ""))
        and (_is_file_url(url) or url in stored_urls)
    ):
        return pick(part, "type", "mediaType", "filename", "url")
    if are_texts(kind, member(part, "id", "")) and kind.startswith("data-"):
        return {**pick(part, "type", "id"), "data": part.get("data")}
    raise invalid(
        "each part of a question must be text, data, or a file with a data:, http: or https: URL"
    )


def _is_file_url(url: str) -> bool:
    if not url.startswith(("http://", "https://")):
        return url.startswith("data:") and "," in url
    try:
        parts = urlsplit(url)
        return parts.port != 0 and bool(re.fullmatch(r"[\w.:-]+", parts.hostname or ""))
    except ValueError:
        return False
