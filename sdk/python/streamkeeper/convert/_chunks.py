"""Builds the AI SDK's chunks from a model's output."""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from typing import Any

from .._client.tasks import logger
from ..chats._quotes import without_label

Chunk = dict[str, Any]
Part = dict[str, Any]


def unique_ids(ids: Iterable[str | None]) -> list[str]:
    """The ids for the calls of one step. The chat would merge calls with equal or missing ids."""
    unique: list[str] = []
    for id in ids:
        unique.append(id if id and id not in unique else f"call_{secrets.token_hex(12)}")
    return unique


def tool_call(id: str, name: str | None, arguments: object) -> Chunk:
    """A call of the model. A malformed call fails, and the model sees the error."""
    # Providers refuse a prompt in which a call has no name.
    call = {"toolCallId": id, "toolName": name or "unknown", "input": arguments}
    if name and isinstance(arguments, dict):
        return {"type": "tool-input-available", **call}
    error = "The arguments are not a JSON object." if name else "The call names no tool."
    return {"type": "tool-input-error", **call, "errorText": error}


def tool_output(id: str, output: object) -> Chunk:
    """The result of a call."""
    return {"type": "tool-output-available", "toolCallId": id, "output": output}


def tool_error(id: str, text: str) -> Chunk:
    """The failure of a call. The user and the model both see the text."""
    return {"type": "tool-output-error", "toolCallId": id, "errorText": text}


def tool_denial(id: str) -> Chunk:
    """The end of a call that the user has declined."""
    return {"type": "tool-output-denied", "toolCallId": id}


def approval_request(id: str, approval_id: str) -> Chunk:
    """Asks the user to approve a call."""
    return {"type": "tool-approval-request", "toolCallId": id, "approvalId": approval_id}


def approval_response(approval: Part) -> Chunk:
    """Repeats the user's decision, for a call that is sent again."""
    decision = {"approved": approval["approved"]}
    if "reason" in approval:
        decision["reason"] = without_label(approval["reason"])
    return {"type": "tool-approval-response", "approvalId": approval["id"], **decision}


def warn_of_omitted(kinds: set[str]) -> None:
    """Logs the kinds of the model's content that have no chunk, but not the content itself."""
    if kinds:
        logger.warning("the answer omits content of an unknown kind: %s", ", ".join(sorted(kinds)))
