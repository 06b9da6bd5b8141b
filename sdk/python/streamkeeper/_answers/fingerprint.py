"""A checksum of a chat. The response to a question contains the checksum of the history. The page
compares it with that of its own messages, and need not load the history if they match. The npm
package's fingerprint.ts has the same rule.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Sequence

HISTORY_HEADER = "streamkeeper-history"


def fingerprint(messages: Sequence[object]) -> str:
    """The Adler-32 of the ids, the texts, and the states of tool calls. A page and a route may
    differ in all other members of the same answer.
    """
    values = (value for message in messages for value in _values(message))
    text = "".join(value for value in values if isinstance(value, str))
    return str(zlib.adler32(text.encode(errors="replace")))


def _values(message: object) -> Iterator[object]:
    if not isinstance(message, dict):
        return
    yield message.get("id")
    parts = message.get("parts")
    for part in parts if isinstance(parts, list) else []:
        if isinstance(part, dict):
            yield part.get("state" if part.get("toolCallId") else "text")
