"""Lets work in the background finish before the program ends.

First the main thread ends, then the other threads, and then the handlers of `atexit` run. Python
has a public hook only for the last step.
"""

from __future__ import annotations

import atexit

# Handlers run in reverse order. Ours look up hosts, so they must run before the handler of this
# module ends all thread pools.
import concurrent.futures.thread  # noqa: F401
import os
import threading
from collections.abc import Callable

EXIT_SECONDS = 25.0
"""The time that a handler may wait. Kubernetes and gunicorn kill a process after 30 s."""

_registered: set[tuple[int, Callable[[], None]]] = set()
"""With the process id, because the child of a fork may lose its handlers."""

_is_ending = False
"""Whether the main thread has begun to end."""


def at_exit(handler: Callable[[], None], *, again_after_threads: bool = False) -> None:
    """Calls the handler when the main thread ends, unless it is registered already.

    A handler of `atexit` alone would run after the thread pools have ended, and before Python 3.13
    not at all in a child of `multiprocessing`.
    """
    pid = os.getpid()
    if (pid, handler) in _registered:
        return
    _registered.add((pid, handler))

    def in_this_process() -> None:
        if os.getpid() == pid:
            handler()

    _when_main_thread_ends(in_this_process)
    if again_after_threads:
        atexit.register(handler)


def is_exit_handler() -> bool:
    """Whether the caller runs in the main thread after its end."""
    # Before Python 3.13, an exception from a signal handler in `is_alive` marks the thread as
    # ended. Python would then skip the first two steps of the end.
    if not _is_ending:
        return False
    main = threading.main_thread()
    return threading.get_ident() == main.ident and not main.is_alive()


def _when_main_thread_ends(handler: Callable[[], None]) -> bool:
    """Returns `False` if it is too late. The child of a fork calls the handler, too."""
    try:
        getattr(threading, "_register_atexit", atexit.register)(handler)
    except RuntimeError:
        return False
    return True


def _note_ending() -> None:
    global _is_ending
    _is_ending = True


if not _when_main_thread_ends(_note_ending):
    _note_ending()
