"""Lets work in the background finish before the program ends."""

from __future__ import annotations

import atexit

# Handlers run in reverse order. Ours look up hosts, so they must run before the handler of this
# module ends all thread pools.
import concurrent.futures.thread  # noqa: F401
import os
import threading
from collections.abc import Callable
from contextlib import suppress

EXIT_SECONDS = 25.0
"""The time that a handler may wait. Kubernetes and gunicorn kill a process after 30 s."""

_registered: set[tuple[int, Callable[[], None]]] = set()
"""With the process id, because the child of a fork may lose its handlers."""


def at_exit(handler: Callable[[], None], *, again_after_threads: bool = False) -> None:
    """Calls the handler when the main thread ends, unless it is registered already.

    A handler of `atexit` alone would run after the thread pools have ended, and before Python 3.13
    not at all in a child of `multiprocessing`. There is no public hook for the earlier moment.
    """
    key = (os.getpid(), handler)
    if key in _registered:
        return
    _registered.add(key)
    # It is too late for this hook if the main thread has ended.
    with suppress(RuntimeError):
        getattr(threading, "_register_atexit", atexit.register)(handler)
    if again_after_threads:
        atexit.register(handler)
