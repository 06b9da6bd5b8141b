"""Threads for code of the application, which may block for any time.

Unlike those of an executor, they have no limit that blocked calls could reach, they still work in
exit handlers, and the program does not wait for them. They are threads of the operating system,
also under gevent.
"""

from __future__ import annotations

import _thread
import asyncio
import os
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")

_IDLE_SECONDS = 10.0
_POLL_SECONDS = 0.005
_MAX_WAITING_CALLS = 1000

_idle: list[_Helper] = []
_busy: set[Serial] = set()


def gevent_monkey() -> Any:
    """The module `gevent.monkey`, if it has patched the sockets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey if monkey and monkey.is_module_patched("socket") else None


def _unpatched(name: str) -> Any:
    monkey = gevent_monkey()
    return monkey.get_original("_thread", name) if monkey else getattr(_thread, name)


def start_thread(work: Callable[[], object]) -> None:
    """Runs a function in a new thread. Raises a `RuntimeError` if none can start."""
    _unpatched("start_new_thread")(work, ())


class _Helper:
    """A thread that waits a while for more work."""

    def __init__(self, work: Callable[[], object]) -> None:
        self._work = [work]
        self._has_work = _unpatched("allocate_lock")()
        self._has_work.acquire()

    def give(self, work: Callable[[], object]) -> None:
        self._work.append(work)
        self._has_work.release()

    def serve(self) -> None:
        while True:
            self._work.pop()()
            _idle.append(self)
            if not self._has_work.acquire(timeout=_IDLE_SECONDS):
                # If it has left the list, work is on its way.
                with suppress(ValueError):
                    _idle.remove(self)
                    return
                self._has_work.acquire()


def _run_in_thread(work: Callable[[], object]) -> None:
    with suppress(IndexError):
        return _idle.pop().give(work)
    try:
        start_thread(_Helper(work).serve)
    except RuntimeError:
        # Python 3.12 starts no thread in an exit handler.
        work()


def call_in_thread(function: Callable[[], T]) -> asyncio.Future[T]:
    """Calls a function at once in another thread. Do not cancel the result."""
    loop = asyncio.get_running_loop()
    result: asyncio.Future[T] = loop.create_future()

    def work() -> None:
        try:
            loop.call_soon_threadsafe(result.set_result, function())
        except BaseException as error:
            loop.call_soon_threadsafe(result.set_exception, _for_future(error))

    # The caller may have stopped waiting, and asyncio logs an exception that nobody has read.
    result.add_done_callback(asyncio.Future.exception)
    _run_in_thread(work)
    return result


def _for_future(error: BaseException) -> Exception:
    """A future refuses `StopIteration`, and `SystemExit` would end its loop."""
    if isinstance(error, Exception) and not isinstance(error, StopIteration):
        return error
    return RuntimeError(repr(error))


class Serial:
    """Calls functions in another thread, one after the other. If one blocks, it drops the oldest of
    too many that wait.
    """

    def __init__(self) -> None:
        self._calls: deque[Callable[[], object]] = deque(maxlen=_MAX_WAITING_CALLS)
        self._is_running = _unpatched("allocate_lock")()

    def submit(self, function: Callable[[], object]) -> None:
        self._calls.append(function)
        if self._is_running.acquire(False):
            _busy.add(self)
            _run_in_thread(self._run)

    def _run(self) -> None:
        while True:
            while self._calls:
                try:
                    self._calls.popleft()()
                except BaseException:
                    traceback.print_exc()
            _busy.discard(self)
            self._is_running.release()
            if not (self._calls and self._is_running.acquire(False)):
                return
            _busy.add(self)


def finish_serial_calls(seconds: float = 1.0) -> None:
    """Waits until each `Serial` is idle. The time is short, because a call may block for ever."""
    deadline = time.monotonic() + seconds
    while _busy and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle.clear)
    os.register_at_fork(after_in_child=_busy.clear)
