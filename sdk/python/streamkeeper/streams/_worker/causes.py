"""Finds out what has caused a handler's exception, and describes it."""

from __future__ import annotations

import inspect
import signal
import traceback
from collections.abc import Iterator
from itertools import islice
from types import FrameType

from .values import RetryAfter

_MAX_CAUSES = 8


def text_of(error: BaseException) -> str:
    """The types and messages of an exception and its causes."""
    return "; caused by ".join(map(_own_text, islice(_chain(error), _MAX_CAUSES)))


def shortened(text: str, size: int) -> str:
    """The beginning of a text that has at most so many bytes, as valid Unicode."""
    return text[:size].encode(errors="replace")[:size].decode(errors="ignore")


def pause_in(error: BaseException) -> float | None:
    """The seconds that a `RetryAfter` asks for, also from a task group. `None` for a failure."""
    if not isinstance(error, BaseExceptionGroup):
        return error.seconds if isinstance(error, RetryAfter) else None
    pauses = [pause for pause in map(pause_in, error.exceptions) if pause is not None]
    return max(pauses) if len(pauses) == len(error.exceptions) else None


def is_from_signal(error: BaseException) -> bool:
    """Whether a signal handler has raised the exception, or one during whose handling it arose."""
    handlers = map(signal.getsignal, signal.valid_signals())
    codes = {getattr(handler, "__code__", None) for handler in handlers}
    current: BaseException | None = error
    while current is not None:
        for frame, _ in traceback.walk_tb(current.__traceback__):
            if frame.f_code in codes or _has_received_its_caller(frame):
                return True
        current = current.__context__
    return False


def _has_received_its_caller(frame: FrameType) -> bool:
    """A signal handler receives the frame that it interrupts. That also reveals one which is
    wrapped, or has removed itself.
    """
    names, rest, _, values = inspect.getargvalues(frame)
    arguments = [values.get(name) for name in names]
    if rest and isinstance(values.get(rest), tuple):
        arguments += values[rest]
    return frame.f_back is not None and any(each is frame.f_back for each in arguments)


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        if isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        else:
            error = error.__cause__ if error.__suppress_context__ else error.__context__


def _own_text(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:
        return type(error).__name__
