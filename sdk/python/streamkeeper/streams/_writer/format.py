"""Turns the messages of a writer into the bodies of appends."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from itertools import accumulate
from typing import Any, NamedTuple

from .._content import Content

_OTHER_CHARSET = re.compile(r'charset=(?!"?(utf-?8|(us-)?ascii))', re.IGNORECASE)
"""The server accepts UTF-8 in a stream of ASCII."""

_MAX_DEPTH = 126
"""The server's limit for the levels of arrays and objects in a message."""

_TOO_DEEP = f"a message must not be nested deeper than {_MAX_DEPTH} levels"

_AS_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
"""Turns each bracket into its change of the depth, as a signed byte."""

_OTHER_BYTES = bytes(set(range(256)) - set(b'[]{}"'))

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
    try:
        data = _to_json(message).encode()
    except RecursionError:
        raise TypeError(_TOO_DEEP) from None
    if len(data) > 2 * _MAX_DEPTH and _is_too_deep(data):
        raise TypeError(_TOO_DEEP)
    return data


def _is_too_deep(text: bytes) -> bool:
    if text.count(b"[") + text.count(b"{") <= _MAX_DEPTH:
        return False
    unescaped = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    outside_strings = unescaped.translate(_AS_STEPS, _OTHER_BYTES).split(b'"')[::2]
    steps = memoryview(b"".join(outside_strings)).cast("b")
    return max(accumulate(steps), default=0) > _MAX_DEPTH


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
