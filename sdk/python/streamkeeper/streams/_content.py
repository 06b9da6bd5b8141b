"""Turns the data of a stream into messages, text or bytes."""

from __future__ import annotations

import codecs
import json
import re
from contextlib import suppress
from decimal import Decimal
from encodings import utf_8
from typing import Any

from ._types import Members

_CHARSET = re.compile(r'charset="?([^";\s]+)')

_UTF_8 = re.compile(r"utf-?8|(us-)?ascii")
"""The server accepts UTF-8 in a stream of ASCII."""

_SINGLE_BYTE = re.compile(r"iso[-_]?8859|latin|windows-125|cp125|koi8")
"""Charsets with one byte for each character. In all others, an offset may lie inside a character
without showing it, and decoders disagree.
"""


def _text_decoder(charset: str) -> codecs.IncrementalDecoder:
    """Raises `LookupError` if the text is delivered as bytes."""
    if _UTF_8.fullmatch(charset):
        return utf_8.IncrementalDecoder("replace")
    if not _SINGLE_BYTE.match(charset):
        raise LookupError(charset)
    # On the web, and so for the server, these names mean windows-1252.
    is_latin1 = codecs.lookup(charset).name == "iso8859-1"
    return codecs.getincrementaldecoder("cp1252" if is_latin1 else charset)("replace")


def parse_json(text: bytes) -> Any:
    """An integer with more digits than Python converts becomes a `Decimal`."""
    try:
        return json.loads(text.decode())
    except ValueError:
        return json.loads(text.decode(), parse_int=_parse_integer)


def _parse_integer(digits: str) -> int | Decimal:
    try:
        return int(digits)
    except ValueError:
        return Decimal(digits)


def parse_marked(text: bytes) -> Any:
    """Parses JSON with another value for each blank. A blank is `null` or `0` followed by spaces,
    and stored JSON has no other spaces outside of strings. Strings change too, but remain valid.
    """
    return parse_json(text.replace(b"null ", b"true ").replace(b"0 ", b"1 "))


def without_blanks(messages: list[Any], marked: list[Any]) -> list[Any]:
    """Omits erased messages. `marked` are the same messages from `parse_marked`."""
    return [message for message, other in zip(messages, marked) if message or message == other]


def parse_messages(text: bytes) -> list[Any]:
    messages = parse_json(text)
    if not isinstance(messages, list):
        raise ValueError("the data of a JSON stream is no array")
    return messages if all(messages) else without_blanks(messages, parse_marked(text))


class Content:
    """Decodes the data of one stream, in order."""

    def __init__(self, content_type: str) -> None:
        self.type = content_type
        essence, _, parameters = content_type.lower().partition(";")
        self.is_json = essence.strip() == "application/json"
        self._decoder = None
        if essence.startswith("text/"):
            charset = _CHARSET.search(parameters)
            with suppress(LookupError, ValueError):
                self._decoder = _text_decoder(charset[1] if charset else "utf-8")

    @property
    def incomplete_character(self) -> bytes:
        """The bytes that wait for the next call of `decode`."""
        return self._decoder.getstate()[0] if self._decoder else b""

    def begins_inside_character(self, data: bytes) -> bool:
        return isinstance(self._decoder, utf_8.IncrementalDecoder) and data[0] >> 6 == 0b10

    def decode(self, data: bytes, is_last: bool) -> Members:
        """An incomplete character waits for the next call, unless this is the last one."""
        if self._decoder:
            return {"text": self._decoder.decode(data, is_last)}
        if self.is_json:
            return {"messages": parse_messages(data) if data else []}
        return {"bytes": data} if data or self.type else {}
