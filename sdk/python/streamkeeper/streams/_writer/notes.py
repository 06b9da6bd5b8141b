"""The notes in which a named writer keeps its progress at the server. They are stored data.

| note | meaning |
|---|---|
| `200` | the name has stored 200 messages |
| `200:crc32-1c291ca3` | the same, with their digest; only a checked replay writes it |
| `200:1c291ca3` | the same with the digest of the Rust client, which this package cannot compare |
| `3:OFFSET` | the attempts at the input message that ends at this offset have stored 3 messages |
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable
from typing import NamedTuple

_NOTE = re.compile(r"([0-9]{1,15})(?::(.*)|$)")
_DIGEST = re.compile(r"crc32-([0-9a-f]{8})")

_WAYS_OUT = (
    'This writer has stored nothing. If the messages may differ, as with times, pass `replay="'
    'unchecked"`. For new input, use another `name`'
)


class Progress(NamedTuple):
    messages: int
    digest: int | None = None


def parse_note(note: str, input: str | None) -> Progress | None:
    """`None` if another client has written the note. `input` is that of a fenced writer, for which
    the count of another input message does not apply.
    """
    found = _NOTE.match(note)
    if input is not None:
        return Progress(int(found[1]) if found and found[2] == input else 0)
    if not found:
        return None
    digest = _DIGEST.fullmatch(found[2] or "")
    return Progress(int(found[1]), int(digest[1], 16) if digest else None)


def format_note(progress: Progress, input: str | None) -> str:
    if input is not None:
        return f"{progress.messages}:{input}"
    if progress.digest is None:
        return str(progress.messages)
    return f"{progress.messages}:crc32-{progress.digest:08x}"


def digest_after(digest: int | None, messages: Iterable[bytes]) -> int | None:
    """Continues a CRC-32 over each message's length, in 8 bytes little-endian, and its bytes."""
    if digest is None:
        return None
    for message in messages:
        digest = zlib.crc32(message, zlib.crc32(len(message).to_bytes(8, "little"), digest))
    return digest


def difference(received: Progress, stored: Progress) -> str | None:
    """Says why the skipped messages cannot be the stored ones, if that is so."""
    if received.digest is None or stored.digest is None:
        return None
    if received.messages < stored.messages:
        return (
            f"`replay` has received only {received.messages} of the {stored.messages} messages "
            f"that this `name` has stored, so the stream is not closed. {_WAYS_OUT}"
        )
    if stored.digest != received.digest:
        return (
            f"`replay` has received other messages than the {stored.messages} that this `name` "
            f"has stored. {_WAYS_OUT}"
        )
    return None
