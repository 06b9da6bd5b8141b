"""Turns the application's output into bytes, with the results that JavaScript has. No I/O.

A model or a tool may produce two things that JSON in UTF-8 cannot contain, and neither may fail an
answer. `NaN` and the infinities become `null`. Half of a surrogate pair becomes U+FFFD.
"""

from __future__ import annotations

import dataclasses
import json
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID


def well_formed(text: str) -> str:
    """Joins surrogate pairs that arrived in two pieces, and replaces single halves."""
    if text.isascii():
        return text
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def as_bytes(text: str | bytes) -> bytes:
    """Text as UTF-8."""
    if not isinstance(text, str):
        return text
    try:
        return text.encode()
    except UnicodeEncodeError:
        return well_formed(text).encode()


def jsonable(value: Any) -> object:
    """The JSON value of an object that `json.dumps` does not know."""
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    # A number would lose digits of a decimal.
    if isinstance(value, (UUID, Decimal)):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, Enum):
        return value.value
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_compact = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=jsonable).encode


def encode(value: object) -> bytes:
    """Compact JSON. Half of a pair remains as an escape, because the next event may complete it."""
    try:
        return _compact(value).encode()
    except ValueError:
        return _compact(_parse(json.dumps(value, default=jsonable))).encode()


def as_json(value: object) -> Any:
    """A copy that contains only JSON values and whole characters."""
    return _parse(well_formed(json.dumps(value, ensure_ascii=False, default=jsonable)))


def _parse(text: str) -> Any:
    return json.loads(text, parse_constant=lambda _: None)
