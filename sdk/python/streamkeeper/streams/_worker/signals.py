"""Tells the workers of the main thread of a signal that the program does not handle itself.

By default, SIGTERM would end the process without returning its holds.
"""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

POKE = signal.SIGURG if os.name == "posix" else signal.SIGTERM
"""The signal by which a worker interrupts the main thread. SIGURG is ignored by default, so a late
one is harmless. Windows never sends SIGTERM.
"""

_DEFAULTS: dict[signal.Signals, Any] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
    POKE: signal.SIG_DFL,
}

_listeners: dict[Callable[[signal.Signals], object], tuple[signal.Signals, ...]] = {}
_wakeup_fds: set[int] = set()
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
        _listeners[listener] = numbers
        for number in numbers:
            if signal.getsignal(number) == _DEFAULTS[number]:
                signal.signal(number, _dispatch)
        yield
    finally:
        _listeners.pop(listener, None)
        if not _listeners:
            _restore_defaults()


def has_listeners() -> bool:
    return bool(_listeners)


@contextmanager
def watching(loop: asyncio.AbstractEventLoop, on_arrival: Callable[[], object]) -> Iterator[None]:
    """Calls a function in another thread's loop when SIGINT or SIGTERM arrives.

    Python runs a handler only when the main thread executes code. A signal does not end that
    thread's system call if it arrives just before the call, or in another thread.
    """
    if os.name != "posix" or threading.current_thread() is not threading.main_thread():
        yield
        return
    source, sink = os.pipe()

    def read() -> None:
        numbers = os.read(source, 4096)
        if signal.SIGINT in numbers or signal.SIGTERM in numbers:
            on_arrival()

    def close() -> None:
        loop.remove_reader(source)
        os.close(source)
        os.close(sink)

    try:
        os.set_blocking(sink, False)
        loop.call_soon_threadsafe(loop.add_reader, source, read)
        _wakeup_fds.add(sink)
        if (programs := signal.set_wakeup_fd(sink, warn_on_full_buffer=False)) != -1:
            signal.set_wakeup_fd(programs)
        yield
    finally:
        _release_wakeup_fd(sink)
        loop.call_soon_threadsafe(close)


def _release_wakeup_fd(own: int) -> None:
    """Keeps a descriptor that the program has set."""
    _wakeup_fds.discard(own)
    if (current := signal.set_wakeup_fd(-1)) != own:
        with suppress(OSError, ValueError):
            signal.set_wakeup_fd(current)


def poke() -> bool:
    """Sends `POKE` from another thread. Returns `False` if nobody listens to it."""
    if signal.getsignal(POKE) is not _dispatch:
        return False
    if os.name == "posix":
        # Only a real signal ends a system call.
        os.kill(os.getpid(), POKE)
    else:
        signal.raise_signal(POKE)
    return True


def _dispatch(number: int, _: object) -> None:
    for listener, numbers in _listeners.copy().items():
        if number in numbers:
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
    for own in _wakeup_fds.copy():
        _release_wakeup_fd(own)
    _restore_mask()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_signals, after_in_parent=_restore_mask, after_in_child=_leave_child_alone
    )
