"""Delays the default action of SIGTERM, by which a pool of `multiprocessing` ends its children.

It does so only while there is unfinished work. A handler in Python would not run while the main
thread is in native code, so the process might never die. Two handlers in C therefore take the
signal:

1. That of `faulthandler` writes to a pipe. This wakes a thread, which does the last work and then
   lets the signal kill the process.
2. It also calls the previous handler, which is the C function `alarm`. The argument of a handler is
   the signal's number, so SIGALRM kills the process 15 s later, even if native code keeps the
   global interpreter lock from that thread. That fails if the program handles SIGALRM.

For the module `signal`, the action remains the default, and the program can replace it as usual.
Nothing here waits for a lock, because the caller may be interrupted by a signal handler.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .threads import start_thread

SIGTERM_SECONDS = signal.SIGTERM - 2.0
"""The time that the last work may wait, so that it can still report before the alarm."""

has_arrived = False
"""Whether the process only lives for its last work."""

_trap: _Trap | None = None
_owners: set[object] = set()
"""Those who have unfinished work."""
_forking = threading.local()


def before_sigterm(work: Callable[[], object]) -> None:
    """Sets the last work of this process, which runs in another thread. Without it, `delay` does
    nothing. That is also so on Windows, which ends a child without a signal, and without ctypes.
    """
    global _trap
    if not _trap and os.name == "posix":
        with suppress(ImportError, AttributeError, OSError):
            _trap = _Trap(work)


def delay(owner: object) -> None:
    """Intercepts the signal until `release`, if its action is now the default."""
    if _trap:
        _owners.add(owner)
        _trap.arm()


def release(owner: object) -> None:
    _owners.discard(owner)
    if _trap and not _owners:
        _trap.disarm()
        # Another thread may have called `delay` meanwhile.
        if _owners:
            _trap.arm()


class _Trap:
    """An action is a `struct sigaction`. Its first member is the handler, and zeros are the
    default.
    """

    def __init__(self, work: Callable[[], object]) -> None:
        import ctypes

        libc = ctypes.PyDLL(None)
        self._sigaction = libc.sigaction
        self._action = ctypes.c_void_p * 32
        self._default = self._action()
        self._alarm = self._action(ctypes.cast(libc.alarm, ctypes.c_void_p))
        self._armed = self._action()
        self._pipe: tuple[int, ...] = ()
        self._first_use = threading.Lock()
        self._work = work

    def arm(self) -> None:
        if self._armed[0]:
            self._replace(self._default, self._armed)
        elif not self._swap(None)[0] and self._first_use.acquire(False):
            # Python 3.12 starts no thread in an exit handler.
            with suppress(RuntimeError, OSError):
                self._install()

    def disarm(self) -> None:
        self._replace(self._armed, self._default)

    def remove(self) -> None:
        self.disarm()
        if self._armed[0]:
            current = self._swap(None)
            faulthandler.unregister(signal.SIGTERM)
            self._swap(current)
        for end in self._pipe:
            os.close(end)

    def _install(self) -> None:
        self._pipe = os.pipe()
        os.set_blocking(self._pipe[1], False)
        start_thread(self._await_signal)
        faulthandler.unregister(signal.SIGTERM)
        self._swap(self._alarm)
        faulthandler.register(signal.SIGTERM, self._pipe[1], all_threads=False, chain=True)
        self._armed = self._swap(None)

    def _await_signal(self) -> None:
        global has_arrived
        os.read(self._pipe[0], 1)
        has_arrived = True
        try:
            self._work()
        finally:
            # `faulthandler` installs its handler again when that ends, which may be only now.
            while True:
                self._swap(self._default)
                os.kill(os.getpid(), signal.SIGTERM)

    def _replace(self, old: Any, new: Any) -> None:
        """Keeps any other action, even one that the program sets at this moment."""
        if self._swap(None)[0] == old[0] and (previous := self._swap(new))[0] != old[0]:
            self._swap(previous)

    def _swap(self, action: Any) -> Any:
        """Returns the previous action. `None` changes nothing."""
        previous = self._action()
        self._sigaction(signal.SIGTERM, action, previous)
        return previous


def _block_signal() -> None:
    """Until a new child has its own action, its SIGTERM would reach the parent's pipe."""
    if _trap:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _restore_mask() -> None:
    if (mask := vars(_forking).pop("mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _forget_parent() -> None:
    global _trap, has_arrived
    if _trap:
        _trap.remove()
    _trap, has_arrived = None, False
    _owners.clear()
    _restore_mask()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_signal, after_in_parent=_restore_mask, after_in_child=_forget_parent
    )
