"""Functions on JSON values, with the results that JavaScript has."""

from __future__ import annotations

import json
import math
from typing import Any

from .._answers.values import as_bytes

Members = dict[str, Any]


def _refuse(constant: str) -> None:
    raise ValueError(f"{constant} is not JSON")


def _finite(text: str) -> float | None:
    return number if math.isfinite(number := float(text)) else None


parse = json.JSONDecoder(parse_constant=_refuse, parse_float=_finite).decode
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode


def serialize(value: object) -> bytes:
    """JSON in UTF-8. Surrogate pairs that came in two events are joined, and single halves are
    replaced.
    """
    return as_bytes(_encode(value))


def as_stored(value: object) -> Any:
    """A copy that equals the value after it is written to a stream and read again."""
    return json.loads(serialize(value))


def copy_of(value: Members | list[Any]) -> Any:
    """A deep copy of parsed JSON. It shares the strings, so their length costs nothing."""
    copy: Any = value.copy()
    for key, item in value.items() if isinstance(value, dict) else enumerate(value):
        if isinstance(item, (dict, list)):
            copy[key] = copy_of(item)
    return copy


def member(value: object, name: str, default: object = None) -> Any:
    """A member that is not null. Saved messages were never validated, so the value may have any
    type.
    """
    found = value.get(name) if isinstance(value, dict) else None
    return default if found is None else found


def is_equal(a: object, b: object) -> bool:
    """Equality in which `true` is not 1."""
    if a is b:
        return True
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(is_equal(a[name], b[name]) for name in a)
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(is_equal, a, b))
    return a == b and isinstance(a, bool) == isinstance(b, bool)


def is_deeper(value: object, levels: int) -> bool:
    """Whether a value has more levels of arrays and objects than these."""
    if not isinstance(value, (dict, list)):
        return False
    inner = value.values() if isinstance(value, dict) else value
    return levels == 0 or any(is_deeper(item, levels - 1) for item in inner)


def are_texts(*values: object) -> bool:
    """Whether all values are strings."""
    return all(isinstance(value, str) for value in values)


def pick(members: Members, *names: str) -> Members:
    """The named members that are not null."""
    return {name: members[name] for name in names if members.get(name) is not None}


def omit(members: Members, *names: str) -> Members:
    """A copy without the named members."""
    return {name: value for name, value in members.items() if name not in names}


def merge(base: object, change: object) -> Any:
    """Merges objects at each level. Other values are replaced."""
    if not isinstance(base, dict) or not isinstance(change, dict):
        return change
    return {**base, **{name: merge(base.get(name), value) for name, value in change.items()}}
