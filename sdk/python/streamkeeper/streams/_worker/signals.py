"""Tells the workers of the main thread of a signal that the program does not handle itself.

By default, SIGTERM would end the process without returning its holds.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_DEFAULTS: dict[signal.Signals, Any] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
}

_listeners: list[Callable[[signal.Signals], object]] = []
_forking = threading.local()


@contextmanager
def listening(
    listener: Callable[[signal.Signals], object], *numbers: signal.Signals
) -> Iterator[None]:
    """Calls `listener` as a signal handler. Does nothing in other threads."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    try:
        _listeners.append(listener)
        for number in numbers:
            if signal.getsignal(number) == _DEFAULTS[number]:
                signal.signal(number, _dispatch)
        yield
    finally:
        _listeners[:] = [each for each in _listeners if each != listener]
        if not _listeners:
            _restore_defaults()


def has_listeners() -> bool:
    return bool(_listeners)


def signal_again(number: signal.Signals) -> None:
    """Calls the listeners in the main thread, from another one."""
    if signal.getsignal(number) is not _dispatch:
        return
    if os.name == "posix":
        # Only a real signal ends a system call.
        os.kill(os.getpid(), number)
    else:
        signal.raise_signal(number)


def _dispatch(number: int, _: object) -> None:
    for listener in _listeners.copy():
        listener(signal.Signals(number))


def _restore_defaults() -> None:
    for number, default in _DEFAULTS.items():
        if signal.getsignal(number) is _dispatch:
            signal.signal(number, default)


def _block_signals() -> None:
    """Python discards a signal that reaches a new child before it has its own handlers."""
    if _listeners:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _DEFAULTS)


def _restore_mask() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _leave_child_alone() -> None:
    """A handler's child process is no worker, so `terminate` must kill it."""
    _listeners.clear()
    _restore_defaults()
    _restore_mask()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_signals, after_in_parent=_restore_mask, after_in_child=_leave_child_alone
    )
