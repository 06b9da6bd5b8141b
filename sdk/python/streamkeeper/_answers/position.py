"""The position of a browser in the body of an answer. No I/O.

`resumableFetch` counts what it has received. The application counts the same body in the same way,
and skips that part. `sdk/FORMAT.md` specifies the counting.
"""

from __future__ import annotations

import codecs
import re
from typing import NamedTuple

from .framing import Kind

HEADER = "streamkeeper-answer"
"""The header that carries a position, in requests and in responses."""

_POSITION = re.compile(r"(\w+):(\d{1,15}):(\d{1,15})", re.ASCII)
_UNIT_ENDS = {"events": re.compile(rb"\n\r?\n|\r\r|\n\r(?=[^\n])"), "lines": re.compile(rb"\n")}
_UNCOUNTED = (b":", b"id:")
"""Comments and ids differ between two responses with the same answer."""


class Diverged(Exception):
    """A client has other text than the stored answer."""


class Position(NamedTuple):
    """A number of whole units: events, lines of NDJSON, or characters of plain text."""

    answer: str
    units: int = 0
    checksum: int = 0
    """The sum of the counted code points. It shows whether two bodies had the same units."""

    @classmethod
    def parse(cls, header: str | None) -> Position | None:
        """The position that a header names, if any."""
        found = _POSITION.fullmatch(header or "")
        return cls(found[1], int(found[2]), int(found[3])) if found else None

    def __str__(self) -> str:
        return f"{self.answer}:{self.units}:{self.checksum}"


def checksum(data: bytes, kind: Kind) -> int:
    """The sum of a part of a body, including an unfinished last unit."""
    if kind != "text":
        data = b"".join(line for line in data.splitlines() if not line.startswith(_UNCOUNTED))
    return sum(map(ord, data.decode(errors="replace")))


class CatchUp:
    """Drops the start of a body up to a position."""

    def __init__(self, target: Position, kind: Kind) -> None:
        self._units = target.units
        self._checksum = target.checksum
        self._unit_end = _UNIT_ENDS.get(kind)
        self._held = b""
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    @property
    def is_client_ahead(self) -> bool:
        """Whether the client has text that the body has not reached."""
        return self._units > 0

    def feed(self, data: bytes) -> bytes:
        """The part of the data that the client lacks. Raises `Diverged`."""
        if not self.is_client_ahead:
            return data
        rest = self._skip_units(self._unit_end, data) if self._unit_end else self._skip_text(data)
        if self.is_client_ahead:
            return b""
        if self._checksum:
            raise Diverged
        return rest

    def _skip_text(self, data: bytes) -> bytes:
        text = self._decoder.decode(data)
        skipped = text[: self._units]
        self._units -= len(skipped)
        self._checksum -= sum(map(ord, skipped))
        return text[len(skipped) :].encode()

    def _skip_units(self, unit_end: re.Pattern[bytes], data: bytes) -> bytes:
        held = self._held + data
        start = 0
        while self._units and (found := unit_end.search(held, start)):
            lines = held[start : found.start()].splitlines()
            if content := b"".join(line for line in lines if not line.startswith(_UNCOUNTED)):
                self._units -= 1
                self._checksum -= sum(map(ord, content.decode(errors="replace")))
            start = found.end()
        self._held = held[start:]
        return self._held
