"""The checked settings of answers and chats. No I/O."""

from __future__ import annotations

import asyncio
import inspect
import math
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, get_args
from urllib.parse import urlsplit

from .._client.credentials import Access
from .._client.tasks import logger, spawn
from .errors import AnswerError

Format = Literal["ai-sdk", "ai-sdk-tools", "openai", "anthropic", "ag-ui", "plain"]
"""The format of the last event of an incomplete answer."""

_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_HEADER_VALUE = re.compile(r"([!-~]+([ \t]+[!-~]+)*)?")


def log(error: Exception) -> None:
    """The default of `on_error`."""
    logger.error("an answer has failed: %s", error, exc_info=error)


@dataclass(frozen=True)
class Options(Access):
    """The arguments of `Answers`."""

    url: str
    why_no_key: str | None
    """Explains a 401, if a key was withheld from this server."""
    format: Format | None
    ttl: int
    heartbeat: float
    dead_after: float
    start_timeout: float
    retry_timeout: float
    on_error: Callable[[Exception], object]
    on_end: Callable[[Any], object] | None
    end_timeout: float
    exact: bool
    keep_alive: bool | None
    flush_interval: float
    run_ahead: bool
    last_event: Callable[[Any, str], str | None] | None
    history: Any
    is_resumable: bool
    """Whether the request shows that its client is `resumableFetch`."""

    def __post_init__(self) -> None:
        require(
            _is_base_url(self.url), "url (STREAM_URL) must have the form http://HOST:PORT/v1/stream"
        )
        for name, value in self.headers.items():
            is_valid = (
                isinstance(value, str)
                and _HEADER_NAME.fullmatch(name)
                and _HEADER_VALUE.fullmatch(value)
            )
            require(is_valid, f"the header {name!r} must be printable ASCII")
        require(
            self.format in (None, *get_args(Format)),
            f"format must be one of {', '.join(get_args(Format))}",
        )
        require(
            type(self.ttl) is int and self.ttl > 0, "ttl must be a whole number of seconds above 0"
        )
        for name in (
            "heartbeat",
            "dead_after",
            "start_timeout",
            "retry_timeout",
            "end_timeout",
            "flush_interval",
        ):
            require_seconds(name, getattr(self, name))
        require(self.end_timeout > 0, "end_timeout must be above 0")
        require(
            0 < self.heartbeat < self.dead_after, "heartbeat must be above 0 and below dead_after"
        )
        require(callable(self.on_error), "on_error must be a function")
        require(self.on_end is None or callable(self.on_end), "on_end must be a function")
        require(
            self.last_event is None or callable(self.last_event), "last_event must be a function"
        )
        is_store = all(callable(getattr(self.history, name, None)) for name in ("load", "update"))
        require(
            self.history is None or is_store,
            "history must be a module or an object with the functions load and update",
        )
        for name in ("exact", "keep_alive", "run_ahead", "trust_env"):
            require(
                isinstance(getattr(self, name), (bool, type(None))), f"{name} must be True or False"
            )
        require(
            self.tls is None or isinstance(self.tls, ssl.SSLContext),
            "tls must be an ssl.SSLContext",
        )

    def report(self, error: Exception) -> None:
        """Calls `on_error`, which may be `async`. If that fails, both errors are logged. Never
        raises.
        """

        def log_both(failure: BaseException) -> None:
            log(error)
            logger.error("on_error has failed: %r", failure, exc_info=failure)

        try:
            if inspect.isawaitable(result := self.on_error(error)):
                spawn(asyncio.wait_for(result, None), log_both)
        except (Exception, asyncio.CancelledError) as failure:
            log_both(failure)


def require_seconds(name: str, value: object) -> None:
    """Raises `invalid_option` unless the value is a time."""
    require(
        isinstance(value, (int, float)) and 0 <= value < math.inf,
        f"{name} must be a number of seconds, 0 or more",
    )


def _is_base_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    # A password in the URL would appear in error messages.
    is_plain = "@" not in parts.netloc and not re.search(r"[?#\s]", url)
    return parts.scheme in ("http", "https") and has_address and is_plain


def require(condition: object, message: str) -> None:
    """Raises `invalid_option` unless the condition holds."""
    if not condition:
        raise AnswerError("invalid_option", message)
