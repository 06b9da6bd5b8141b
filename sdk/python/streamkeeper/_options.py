"""Checked settings, and the URLs of names. No I/O."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, field
from typing import Any, Callable, Mapping, Sequence, Union, cast, get_args
from urllib.parse import quote, urlsplit
from uuid import UUID

from ._errors import AnswerError
from ._events import Format

Name = Union[str, int, UUID, Sequence[Union[str, int, UUID]]]
"""The name of an answer: a path, or its parts. A part cannot contain `/`, so it may come from a user."""

_MAX_NAME_BYTES = 1024
_NOT_IN_PART = re.compile(r"[/\x00-\x1f\x7f-\x9f]")
_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_HEADER_VALUE = re.compile(r"([!-~]+([ \t]+[!-~]+)*)?")


@dataclass(frozen=True)
class Options:
    """The arguments of `Answers`. `headers` includes the credential."""

    url: str
    headers: Mapping[str, str] = field(repr=False)
    format: Format | None
    ttl: int
    heartbeat: float
    dead_after: float
    start_timeout: float
    retry_timeout: float
    on_error: Callable[[Exception], object]

    def __post_init__(self) -> None:
        _require(_is_base_url(self.url), "url (STREAM_URL) must have the form http://HOST:PORT/v1/stream")
        for name, value in self.headers.items():
            is_valid = isinstance(value, str) and _HEADER_NAME.fullmatch(name) and _HEADER_VALUE.fullmatch(value)
            _require(is_valid, f"the header {name!r} must be printable ASCII")
        _require(self.format in (None, *get_args(Format)), f"format must be one of {', '.join(get_args(Format))}")
        _require(type(self.ttl) is int and self.ttl > 0, "ttl must be a whole number of seconds above 0")
        for name in ("heartbeat", "dead_after", "start_timeout", "retry_timeout"):
            seconds = getattr(self, name)
            _require(isinstance(seconds, (int, float)) and 0 <= seconds < math.inf, f"{name} must be seconds")
        _require(0 < self.heartbeat < self.dead_after, "heartbeat must be above 0 and below dead_after")
        _require(callable(self.on_error), "on_error must be a function")

    def locate(self, name: Name) -> str:
        """The URL of a name. Raises `invalid_name`."""
        given = name.split("/") if isinstance(name, str) else [name] if _is_id(name) else name
        is_list = isinstance(given, Sequence) and not isinstance(given, (bytes, bytearray))
        parts: list[Any] = [str(part) if _is_id(part) else part for part in cast(Any, given)] if is_list else []
        if not parts or not all(isinstance(part, str) for part in parts):
            raise AnswerError("invalid_name", f"a name must be a string or a list of strings, not {name!r:.200}")
        if any(part in ("", ".", "..") or _NOT_IN_PART.search(part) for part in parts):
            rule = "a part cannot be empty, '.' or '..', or contain '/' or a control character"
            raise AnswerError("invalid_name", f"{name!r:.200}: {rule}")
        try:
            path = "/".join(parts).encode()
        except UnicodeEncodeError:
            raise AnswerError("invalid_name", f"{name!r:.200} is not valid Unicode") from None
        if len(path) > _MAX_NAME_BYTES:
            raise AnswerError("invalid_name", f"{name!r:.200} is longer than {_MAX_NAME_BYTES} bytes")
        return f"{self.url}/{quote(path)}"


def _is_id(value: object) -> bool:
    return isinstance(value, (int, UUID)) and not isinstance(value, bool)


def _is_base_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    # A password in the URL would appear in error messages.
    is_plain = "@" not in parts.netloc and not re.search(r"[?#\s]", url)
    return parts.scheme in ("http", "https") and has_address and is_plain


def _require(condition: object, message: str) -> None:
    if not condition:
        raise AnswerError("invalid_option", message)
