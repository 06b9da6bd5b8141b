"""Turns the messages of a writer into the bodies of appends."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from .._content import Content

_OTHER_CHARSET = re.compile(r'charset=(?!"?(utf-?8|(us-)?ascii))', re.IGNORECASE)
"""The server accepts UTF-8 in a stream of ASCII."""

_to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


class Format(NamedTuple):
    encode: Callable[[Any], bytes]
    """Raises a `TypeError` or `ValueError` for a message that does not fit."""
    join: Callable[[list[bytes]], bytes]


def format_of(content_type: str) -> Format:
    if Content(content_type).is_json:
        return Format(_encode_json, _join_json)
    return Format(_encode_bytes if _OTHER_CHARSET.search(content_type) else _encode_plain, b"".join)


def _encode_json(message: Any) -> bytes:
    return _to_json(message).encode()


def _join_json(messages: list[bytes]) -> bytes:
    return b"[%s]" % b",".join(messages)


def _encode_plain(message: Any) -> bytes:
    return message.encode() if isinstance(message, str) else _encode_bytes(message)


def _encode_bytes(message: Any) -> bytes:
    if not isinstance(message, (bytes, bytearray, memoryview)):
        raise TypeError(
            "a message of this stream must be bytes, or a str if the stream's charset is UTF-8"
        )
    # The caller may reuse its buffer.
    return bytes(message)
