"""Lets work in the background finish before the program ends, and lets the status report a loss.

An orderly end has these steps. Python has a public hook only for the third.

1. The main thread ends: `at_exit`.
2. The other threads end.
3. The handlers of `atexit` run.
4. `atexit` releases its handlers: `after_exit_handlers`. The background loop still runs.
5. All threads freeze, and the modules are destroyed with their objects.
6. The interpreter releases its codecs: `fail_exit` takes effect.

A child that `multiprocessing` has forked stops after step 4, and before Python 3.13 after step 2.
"""

from __future__ import annotations

import atexit
import codecs

# Handlers run in reverse order. Ours look up hosts, so they must run before the handler of this
# module ends all thread pools.
import concurrent.futures.thread  # noqa: F401
import gc
import io
import os
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import cast

EXIT_SECONDS = 25.0
"""The time that a handler may wait. Kubernetes and gunicorn kill a process after 30 s."""

_registered: set[tuple[int, Callable[[], None]]] = set()
"""With the process id, because the child of a fork may lose its handlers."""

_is_ending = False
"""Whether step 1 has begun."""


class _Status:
    """Sets the exit status when it is released. As a codec search function that finds nothing, it
    outlives all modules, so it cannot use their globals.
    """

    def __init__(self) -> None:
        self.has_failed = False
        self.is_interrupted = False
        self._exit = os._exit

    def __call__(self, _encoding: str) -> None:
        return None

    def exit_if_failed(self) -> None:
        if self.has_failed and not self.is_interrupted:
            self._exit(1)

    __del__ = exit_if_failed


_status = _Status()
"""This module refers to it strongly only until step 4."""


class _LastHandler:
    """A handler of `atexit` that acts when it is released, which is after all have run."""

    def __init__(self, handler: Callable[[], None]) -> None:
        self._handler = handler
        self._pid = os.getpid()

    def __call__(self) -> None:
        pass

    def __del__(self) -> None:
        if os.getpid() == self._pid:
            _end_with(self._handler)


def at_exit(handler: Callable[[], None], *, again_after_threads: bool = False) -> None:
    """Calls the handler when the main thread ends, unless it is registered already.

    A handler of `atexit` alone would run after the thread pools have ended, and before Python 3.13
    not at all in a child of `multiprocessing`.
    """
    if not _is_new(handler):
        return
    _when_main_thread_ends(handler)
    if again_after_threads:
        atexit.register(handler)


def after_exit_handlers(handler: Callable[[], None], is_failure: Callable[[object], bool]) -> None:
    """Calls the handler after all threads and exit handlers, also those that were registered
    earlier. A process has one such handler.

    Python ignores an exception of an exit handler or of `__del__`. If a failure is ignored while
    the program ends, the status is 1.
    """
    if not _is_new(handler):
        return
    has_handlers = sys.version_info >= (3, 13) or not _is_forked_child()

    def begin() -> None:
        _fail_if_ignored(is_failure)
        if not has_handlers:
            threading.Thread(target=_end_after_threads, args=(handler,), daemon=False).start()

    if has_handlers:
        atexit.register(_LastHandler(handler))
    if not _when_main_thread_ends(begin):
        begin()


def fail_exit() -> None:
    """Makes 1 the status of the program's orderly end, unless Ctrl-C has caused that. Python does
    not reveal the argument of `sys.exit`, so that is replaced, too.
    """
    _status.has_failed = True


def is_exit_handler() -> bool:
    """Whether the caller runs in the main thread after its end."""
    # Before Python 3.13, an exception from a signal handler in `is_alive` marks the thread as
    # ended. Python would then skip the first two steps of the end.
    if not _is_ending:
        return False
    main = threading.main_thread()
    return threading.get_ident() == main.ident and not main.is_alive()


def is_multiprocessing_child() -> bool:
    module = sys.modules.get("multiprocessing")
    if not module:
        return False
    # While a child imports the main module, it has no parent yet, and no public sign.
    return bool(module.parent_process() or getattr(module.current_process(), "_inheriting", False))


def _is_forked_child() -> bool:
    """Whether `multiprocessing` will end this process with `os._exit`."""
    if not is_multiprocessing_child():
        return False
    return bool(sys.modules["multiprocessing"].get_start_method(allow_none=True) != "spawn")


def _is_new(handler: Callable[[], None]) -> bool:
    key = (os.getpid(), handler)
    is_new = key not in _registered
    _registered.add(key)
    return is_new


def _when_main_thread_ends(handler: Callable[[], None]) -> bool:
    """Returns `False` if it is too late."""
    pid = os.getpid()

    def in_this_process() -> None:
        if os.getpid() == pid:
            handler()

    return _when_any_main_thread_ends(in_this_process)


def _when_any_main_thread_ends(handler: Callable[[], None]) -> bool:
    """The same, also in the child of a fork."""
    try:
        getattr(threading, "_register_atexit", atexit.register)(handler)
    except RuntimeError:
        return False
    return True


def _fail_if_ignored(is_failure: Callable[[object], bool]) -> None:
    previous = sys.unraisablehook

    def hook(ignored: sys.UnraisableHookArgs) -> None:
        previous(ignored)
        if is_failure(ignored.exc_value):
            fail_exit()

    sys.unraisablehook = hook


def _end_after_threads(handler: Callable[[], None]) -> None:
    this = threading.current_thread()
    while others := [
        each for each in threading.enumerate() if each is not this and _keeps_program(each)
    ]:
        others[0].join()
    _end_with(handler)


def _keeps_program(thread: threading.Thread) -> bool:
    return not thread.daemon and thread.is_alive()


def _end_with(handler: Callable[[], None]) -> None:
    global _status
    try:
        handler()
    finally:
        _flush_files()
        if _is_forked_child():
            _status.exit_if_failed()
        else:
            # Python then kills itself with SIGINT, unless it has shown a prompt.
            uncaught = None if hasattr(sys, "ps1") else getattr(sys, "last_value", None)
            _status.is_interrupted = isinstance(uncaught, KeyboardInterrupt)
            codecs.register(_status)
            _status = cast(_Status, weakref.proxy(_status))


def _flush_files() -> None:
    """Python never destroys what a frozen thread refers to. The background loop may refer to a
    function of the program, and so to its globals, with their files.
    """
    kinds = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)
    # Other threads may block in a pipe or socket, and hold its lock.
    for file in [each for each in gc.get_objects() if type(each) in kinds]:
        with suppress(Exception):
            if file.writable() and file.seekable():
                file.flush()
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()


def _forget_failure() -> None:
    _status.has_failed = False


def _note_ending() -> None:
    global _is_ending
    _is_ending = True


if not _when_any_main_thread_ends(_note_ending):
    _note_ending()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_failure)
