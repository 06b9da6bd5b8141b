"""Finds the event with which an application reports that its model has failed. No I/O.

An application's own protocol may use the words of a provider, and recover from its errors. So
unless the format is given, an event counts only in the exact shape that the provider sends.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from .events import Format, Splitter, detect, members
from .framing import Kind, unwrap

Data = dict[str, Any]

_MAY_FAIL = re.compile(rb'"(?:error|abort|RUN_ERROR|response\.failed)"')
"""Most events need no parsing."""
_NAMED_ERROR = re.compile(rb"^event: ?error$", re.MULTILINE)
_PRELUDE = re.compile(r"ping|file|custom|source-(url|document)|tool-(input|output|approval)-\w+")
"""The types that Anthropic and the AI SDK may send before the event that shows their format."""


class FailureFinder:
    """Examines the blocks of one answer, in order."""

    def __init__(self, format: Format | None, kind: Kind = "events") -> None:
        self._given = format
        self._detected: Format | None = None
        self._kind = kind

    def find(self, block: bytes, parsed: bytes) -> bytes | None:
        """The error event in a block, if any. `parsed` is the block as a client of events parses
        it.
        """
        format = self._given or self._detected
        if format == "plain" or self._kind == "text":
            return None
        event = parsed or self._as_event(unwrap(block))
        if b"error\n" in event or _MAY_FAIL.search(event):
            is_failure = _is_error_of if self._given else _has_error_shape
            if is_failure(members(event) or {}, bool(_NAMED_ERROR.search(event)), format):
                return event
        if not format and not _PRELUDE.fullmatch(_type_of(members(event))):
            self._detected = detect([event])
        return None

    def _as_event(self, text: bytes) -> bytes:
        """Converts a line of NDJSON, or a last event without its blank line."""
        if self._kind == "events":
            return b"".join(Splitter().feed(text + b"\n\n"))
        return text.strip() and b"data: %b\n\n" % text.strip()


def _is_error_of(data: Data, is_named: bool, format: Format | None) -> bool:
    """Whether an event is an error for the clients of a format that the application has named."""
    kind = data.get("type")
    if kind in ("error", "RUN_ERROR", "response.failed"):
        return True
    if is_named and format in ("openai", "anthropic"):
        return True
    # The AI SDK reports the application's own timeout as an abort.
    if kind == "abort":
        return format in ("ai-sdk", "ai-sdk-tools")
    return "type" not in data and isinstance(data.get("error"), (dict, list)) and format == "openai"


def _has_error_shape(data: Data, is_named: bool, format: Format | None) -> bool:
    """Whether an event has the shape of a provider's error.

    `format` is that of the earlier events. The error may also be the first one that shows a format.
    """
    if not format:
        return any(matches(data) for matches in _SHAPES.values())
    if _SHAPES[format](data):
        return True
    # As a first event, the following could belong to any protocol.
    if format == "ai-sdk":
        return data.get("type") == "abort" and _has_only(data, "type", "reason")
    if format != "openai":
        return False
    # Gateways put members of their own beside the error, such as the id of the request.
    if "type" not in data and _has_message(data.get("error")):
        return True
    is_flat = "code" in data and _has_only(data, "type", "code", "message", "param")
    return is_named and is_flat and _has_message(data)


def _is_ai_sdk_error(data: Data) -> bool:
    has_text = isinstance(data.get("errorText"), str)
    return data.get("type") == "error" and has_text and _has_only(data, "type", "errorText")


def _is_anthropic_error(data: Data) -> bool:
    return (
        data.get("type") == "error"
        and _has_message(data.get("error"))
        and _type_of(data["error"]).endswith("_error")
        and _has_only(data, "type", "error", "request_id")
    )


def _is_openai_error(data: Data) -> bool:
    if data.get("type") == "response.failed":
        return True
    if "type" not in data:
        # Gateways add the error to a chunk of Chat Completions.
        return _has_message(data.get("error")) and ("choices" in data or _has_only(data, "error"))
    # The Responses API has the details at the top, or in `error`.
    details = data if data.get("error") is None else data["error"]
    return (
        data["type"] == "error"
        and _has_message(details)
        and ("sequence_number" in data or "param" in details)
        and _has_only(data, "type", "code", "message", "param", "sequence_number", "error")
    )


_SHAPES: dict[Format, Callable[[Data], bool]] = {
    "ai-sdk": _is_ai_sdk_error,
    "ag-ui": lambda data: data.get("type") == "RUN_ERROR",
    "anthropic": _is_anthropic_error,
    "openai": _is_openai_error,
}


def _has_message(value: object) -> bool:
    return isinstance(value, dict) and isinstance(value.get("message"), str)


def _type_of(data: Data | None) -> str:
    kind = data.get("type") if data else None
    return kind if isinstance(kind, str) else ""


def _has_only(data: Data, *names: str) -> bool:
    return all(name in names for name in data)
