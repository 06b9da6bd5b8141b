"""The core's background loop, with the errors of answers, and their end at the program's exit."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar

from ..._client import loop as core
from ..._client.exit import EXIT_SECONDS, at_exit
from ..errors import AnswerError
from ..running import finish_requests

T = TypeVar("T")


def call(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine in the background, and waits for its result."""
    return call_in(background(), work)


def call_in(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """The same in the given loop of another thread."""
    try:
        return core.call_in(loop, work)
    except core.WouldBlock as error:
        raise AnswerError("invalid_option", str(error)) from None


def background() -> asyncio.AbstractEventLoop:
    """The loop, which the first call starts."""
    try:
        loop = core.background()
    except RuntimeError as error:
        raise AnswerError("unavailable", str(error)) from error
    at_exit(_finish_requests)
    return loop


def _finish_requests() -> None:
    if core.is_started():
        call(finish_requests(EXIT_SECONDS))
