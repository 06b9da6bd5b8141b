"""Server-sent events as they are stored: blocks, formats and last events. No I/O.

A block is one event or a group of comments. Its lines end in LF, and it ends in one blank line.
The npm package stores the same bytes.
"""

from __future__ import annotations

import json
import re
from typing import Any, Literal

from .errors import AnswerError
from .options import Format as Format
from .values import encode

Ending = Literal["stopped", "replaced", "failed", "interrupted", "lost", "unavailable"]
Reason = Literal["done", Ending]
"""The reason for the end of an answer. Only `done` means that it is complete."""

CONTENT_TYPE = "text/event-stream"
OPENING = b": streamkeeper\n\n"
HEARTBEAT = b": heartbeat\n\n"
FAILURE = b": streamkeeper failed\n\n"
"""Precedes the application's own error event."""
MAX_EVENT_BYTES = 8 << 20

MESSAGES: dict[Ending, str] = {
    "stopped": "The answer was stopped.",
    "replaced": "A newer answer has replaced this one.",
    "failed": "The answer failed.",
    "interrupted": "The answer was interrupted: its writer is gone.",
    "lost": "The answer was deleted.",
    "unavailable": "The answer cannot be read at the moment.",
}
_AI_SDK_TYPES = ("start", "start-step", "text-start", "reasoning-start", "message-metadata")
_FIELD_LINE = re.compile(rb"^[^:\n]", re.MULTILINE)
_ID_LINE = re.compile(rb"^id(?:: ?(.*))?$", re.MULTILINE)
_DATA_LINE = re.compile(rb"^data(?:: ?(.*))?$", re.MULTILINE)
_BLANK_LINES = re.compile(rb"\n\n+")
_ENDING = re.compile(rb": streamkeeper (?:ending )?(\w+)\n")
_LF, _CR = b"\n\r"
_LAST_SEQUENCE_NUMBER = 2**31 - 1
_BOM = b"\xef\xbb\xbf"


class Splitter:
    """Cuts bytes into blocks, wherever the pieces begin and end."""

    def __init__(self) -> None:
        self.rest = bytearray()
        self._after_cr = False
        self._is_first = True

    def feed(self, data: bytes) -> list[bytes]:
        """Returns the blocks that this piece completes. Raises `event_too_large`."""
        if not data:
            return []
        is_whole = 2 < len(data) <= MAX_EVENT_BYTES and data.find(b"\n\n") == len(data) - 2
        if is_whole and not (
            self.rest or self._is_first or self._after_cr or data[0] == _LF or _CR in data
        ):
            # Nearly every piece is one event.
            return [bytes(data)]
        if self._after_cr and data.startswith(b"\n"):
            data = data[1:]
        self._after_cr = data.endswith(b"\r")
        searched = max(len(self.rest) - 1, 0)
        self.rest += data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        end = self.rest.rfind(b"\n\n", searched)
        blocks = []
        if end >= 0:
            whole = bytes(self.rest[:end])
            del self.rest[: end + 2]
            if self._is_first and whole.startswith(_BOM):
                whole = whole[len(_BOM) :]
            self._is_first = False
            blocks = [block + b"\n\n" for block in _BLANK_LINES.split(whole.strip(b"\n")) if block]
        check_size(max([len(self.rest), *(len(block) - 2 for block in blocks)]))
        return blocks

    def finish(self) -> list[bytes]:
        """Completes an unfinished last block."""
        self._after_cr = False
        return self.feed(b"\n\n")


def check_size(size: int) -> None:
    """Raises `event_too_large` for an event above the limit."""
    if size > MAX_EVENT_BYTES:
        raise AnswerError("event_too_large", f"an event is larger than {MAX_EVENT_BYTES} bytes")


def is_event(block: bytes) -> bool:
    """Whether a block has more than comments."""
    return _FIELD_LINE.search(block) is not None


def event_id(block: bytes) -> str | None:
    """The id that a browser would send back as `Last-Event-ID`."""
    ids: list[bytes] = _ID_LINE.findall(block)
    # Frameworks decode request headers as ISO 8859-1.
    return ids[-1].decode("latin-1") if ids else None


def members(block: bytes) -> dict[str, Any] | None:
    """The data of an event as a JSON object: empty for other data, `None` without data."""
    lines = _DATA_LINE.findall(block)
    if not lines:
        return None
    try:
        value = json.loads(b"\n".join(lines))
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def detect(blocks: list[bytes]) -> Format | None:
    """The format of the first event that has data; `None` if there is none."""
    data = next((data for data in map(members, blocks) if data is not None), None)
    if data is None:
        return None
    kind = str(data.get("type"))
    if kind in _AI_SDK_TYPES or kind.startswith("data-"):
        return "ai-sdk"
    if kind == "message_start":
        return "anthropic"
    if kind == "RUN_STARTED":
        return "ag-ui"
    return "openai" if kind.startswith("response.") or "choices" in data else "plain"


def as_error(stored: Ending | None) -> Ending:
    """The ending for a client that has text which the stored answer lacks. Always an error."""
    return stored if stored and plain_ending(stored)["type"] == "error" else "failed"


def ending_of(block: bytes) -> Ending | None:
    """The code of a last event, or of a request for one."""
    found = _ENDING.match(block)
    return next((ending for ending in MESSAGES if found and ending == found[1].decode()), None)


def plain_ending(ending: Ending) -> dict[str, object]:
    """The data of a last event for the AI SDK, and for clients of no known format."""
    if ending in ("stopped", "replaced"):
        return {"type": "abort", "reason": ending}
    return {"type": "error", "errorText": MESSAGES[ending]}


def last_event(ending: Ending, format: Format | None) -> bytes:
    """The blocks that report why an answer is incomplete, as the clients of its format expect
    them.
    """
    message = MESSAGES[ending]
    is_ai_sdk = format in ("ai-sdk", "ai-sdk-tools")
    name: str | None = "error"
    data: dict[str, object]
    if format == "openai":
        error = {"type": "server_error", "code": ending, "message": message}
        data = {"type": "error", "code": ending, "message": message, "param": None}
        data.update(sequence_number=_LAST_SEQUENCE_NUMBER, error=error)
    elif format == "anthropic":
        data = {"type": "error", "error": {"type": "api_error", "code": ending, "message": message}}
    elif format == "ag-ui":
        # Its client refuses RUN_FINISHED while a message is open.
        name = None
        data = {"type": "RUN_ERROR", "message": message, "code": ending}
    else:
        data = plain_ending(ending)
        name = None if is_ai_sdk else str(data["type"])
        if format is None and name == "error":
            # The client may be OpenAI's, which raises only for this member.
            data["error"] = {"code": ending, "message": message}
    head = f": streamkeeper {ending}\n" + (f"event: {name}\n" if name else "")
    done = b"data: [DONE]\n\n" if is_ai_sdk else b""
    if format == "ai-sdk-tools" and data["type"] == "abort":
        # Without it, `useChat` takes the abort for a normal end, and may send the results of tools
        # again.
        done = b'data: {"type":"finish","finishReason":"interrupted"}\n\n' + done
    return head.encode() + b"data: " + encode(data) + b"\n\n" + done
