"""Delays the default action of SIGTERM, by which a pool of `multiprocessing` ends its children.

A handler in Python would not run while the main thread is in native code, so the process might
never die. Two handlers in C therefore take the signal:

1. That of `faulthandler` writes to a pipe. This wakes a thread, which does the last work and then
   lets the signal kill the process.
2. It also calls the previous handler, which is the C function `alarm`. The argument of a handler is
   the signal's number, so SIGALRM kills the process 15 s later, even if native code keeps the
   global interpreter lock from that thread.

For the module `signal`, the action remains the default, and the program can replace it as usual.
"""

from __future__ import annotations

import faulthandler
import functools
import os
import signal
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

from .threads import start_thread

SIGTERM_SECONDS = signal.SIGTERM - 2.0
"""The time that the last work may wait, so that it can still report before the alarm."""

_DEFAULT = None
"""`SIG_DFL` as a pointer of ctypes."""


class _Native(NamedTuple):
    get_handler: Callable[[int], int | None]
    set_handler: Callable[[int, Any], object]
    alarm: Any


class _Installed(NamedTuple):
    handler: int | None
    pipe: tuple[int, int]


_installed: _Installed | None = None
_forking = threading.local()


@functools.cache
def _native() -> _Native | None:
    """`None` on Windows, which ends a child without a signal, and in a Python without ctypes."""
    if os.name != "posix":
        return None
    try:
        import ctypes

        pointer = ctypes.c_void_p
        getter = ctypes.PYFUNCTYPE(pointer, ctypes.c_int)
        setter = ctypes.PYFUNCTYPE(pointer, ctypes.c_int, pointer)
        return _Native(
            getter(("PyOS_getsig", ctypes.pythonapi)),
            setter(("PyOS_setsig", ctypes.pythonapi)),
            ctypes.CDLL(None).alarm,
        )
    except (ImportError, AttributeError, OSError):
        return None


def before_sigterm(work: Callable[[], object]) -> None:
    """Calls the function in another thread before SIGTERM kills the process. Does nothing unless
    that is the signal's current action. A process has one such function.
    """
    global _installed
    native = _native()
    if not native or native.get_handler(signal.SIGTERM) is not _DEFAULT:
        return
    pipe = _installed.pipe if _installed else os.pipe()
    if not _installed:
        os.set_blocking(pipe[1], False)
        start_thread(lambda: _await_signal(native, pipe[0], work))
    faulthandler.unregister(signal.SIGTERM)
    native.set_handler(signal.SIGTERM, native.alarm)
    faulthandler.register(signal.SIGTERM, pipe[1], all_threads=False, chain=True)
    _installed = _Installed(native.get_handler(signal.SIGTERM), pipe)


def _await_signal(native: _Native, pipe: int, work: Callable[[], object]) -> None:
    os.read(pipe, 1)
    try:
        work()
    finally:
        # The handler of `faulthandler` installs itself again when it ends, which may be only now.
        while True:
            native.set_handler(signal.SIGTERM, _DEFAULT)
            os.kill(os.getpid(), signal.SIGTERM)


def _block_signal() -> None:
    """Until a new child has its own action, its SIGTERM would reach the parent's pipe."""
    if _installed:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _restore_mask() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _uninstall() -> None:
    global _installed
    if _installed and (native := _native()):
        current = native.get_handler(signal.SIGTERM)
        faulthandler.unregister(signal.SIGTERM)
        native.set_handler(signal.SIGTERM, _DEFAULT if current == _installed.handler else current)
        for end in _installed.pipe:
            os.close(end)
        _installed = None
    _restore_mask()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_signal, after_in_parent=_restore_mask, after_in_child=_uninstall
    )
