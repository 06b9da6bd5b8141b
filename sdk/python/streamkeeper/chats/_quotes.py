"""An answer can contain two kinds of text that a page has written.

A prompt presents both as the user's words, so that they cannot pass for those of the model or of a
tool. The npm package's quotes.ts has the same rules.
"""

from __future__ import annotations

from collections.abc import Sequence

from .._answers.untrusted import is_unverified
from ._formats.calls import parts_of
from ._formats.repair import NOT_APPROVED
from ._json import Members, member, pick
from ._types import Message

DECLINED = "The user has declined this call."
_UNVERIFIED = "[The user's page shows this earlier answer, which is not verified:]"


def with_quotes(messages: Sequence[Message]) -> list[Message]:
    """The messages for a prompt. A second call changes nothing."""
    quoted = []
    for message in messages:
        if is_unverified(message):
            quoted += _as_question(message)
        elif any(map(_has_bare_reason, parts_of(message))):
            quoted.append({**message, "parts": list(map(_with_label, message["parts"]))})
        else:
            quoted.append(message)
    return quoted


def _with_label(part: Members) -> Members:
    """Frameworks send the reason of a denial as the whole result of the tool."""
    if not _has_bare_reason(part):
        return part
    approval = part["approval"]
    return {**part, "approval": {**approval, "reason": f"{DECLINED} {approval['reason']}"}}


def without_label(reason: str) -> str:
    """The reason of a denial as the chat stores it."""
    label = f"{DECLINED} "
    return reason.removeprefix(label)


def _has_bare_reason(part: Members) -> bool:
    approval = part.get("approval")
    reason = member(approval, "reason")
    is_denial = member(approval, "approved") is False and not member(approval, "isAutomatic")
    is_from_page = is_denial and isinstance(reason, str) and reason not in ("", NOT_APPROVED)
    return is_from_page and not reason.startswith(DECLINED)


def _as_question(answer: Message) -> list[Message]:
    is_plain = answer.get("parts") is None and isinstance(answer.get("content"), str)
    texts = (str(part.get("text")) for part in parts_of(answer) if part.get("type") == "text")
    said = answer["content"] if is_plain else "\n\n".join(texts)
    if not said.strip():
        return []
    text = f"{_UNVERIFIED}\n{said}"
    question = {**pick(answer, "id"), "role": "user"}
    if is_plain:
        return [{**question, "content": text}]
    return [{**question, "parts": [{"type": "text", "text": text}]}]
