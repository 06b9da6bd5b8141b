"""The refusal of a request to a chat."""

from __future__ import annotations

from typing import Literal

ChatErrorCode = Literal[
    "invalid_request",
    "invalid_name",
    "method_not_allowed",
    "busy",
    "stale",
    "stopped",
    "too_large",
    "unsupported_media_type",
    "storage_refused",
    "unavailable",
]
"""The `code` of a `ChatError`."""

_STATUSES = {
    "method_not_allowed": 405,
    "busy": 409,
    "stale": 409,
    "stopped": 409,
    "too_large": 413,
    "unsupported_media_type": 415,
    "storage_refused": 500,
    "unavailable": 503,
}


class ChatError(Exception):
    """A refusal with a stable `code` and an HTTP `status`. Its message can be shown to the user."""

    reason: str | None = None
    """The cause of `storage_refused`, if it is known: `full` or `gap`."""

    def __init__(self, code: ChatErrorCode, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.status = _STATUSES.get(code, 400)

    def __str__(self) -> str:
        return str(self.args[1])


def invalid(reason: str) -> ChatError:
    """The error for malformed input."""
    return ChatError("invalid_request", f"The request is not valid: {reason}.")


def stale() -> ChatError:
    """The error for a tab that has missed a change."""
    return ChatError("stale", "The chat was changed in another tab or on another device.")


def busy() -> ChatError:
    """The error for a change during a run."""
    return ChatError("busy", "An answer is being written. Wait for it, or stop it.")
