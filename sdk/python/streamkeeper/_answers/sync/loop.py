"""One event loop in the background, which does the work of all synchronous calls of a process.

It runs in a thread of the operating system, also under gevent: in a greenlet, it would look like a
running loop to all other greenlets, and would stop while a job computes.
"""

from __future__ import annotations

import _socket
import _thread
import asyncio
import importlib
import os
import socket
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from ..._client.errors import AnswerError
from ..._client.tasks import spawn
from ..running import SHUTDOWN_SECONDS, finish_requests

T = TypeVar("T")

_loops: dict[int, asyncio.AbstractEventLoop] = {}
"""By process id: the child of a fork has no threads."""


def call(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine in the background, and waits for its result."""
    return call_in(background(), work)


def call_in(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """The same in the given loop of another thread. An exception in the caller, such as a timeout,
    cancels it.
    """
    if _is_running_here(loop):
        work.close()
        raise AnswerError(
            "invalid_option",
            "this synchronous call would block its own event loop: use the async form",
        )
    tasks: list[asyncio.Task[T]] = []

    def start(wake: Callable[[], object]) -> None:
        tasks.append(spawn(work, None))
        tasks[0].add_done_callback(lambda _: wake())

    try:
        with _waiting() as wake:
            loop.call_soon_threadsafe(start, wake)
    except BaseException:
        loop.call_soon_threadsafe(lambda: [task.cancel() for task in tasks])
        raise
    return tasks[0].result()


def background() -> asyncio.AbstractEventLoop:
    """The loop, which the first call starts."""
    if os.getpid() not in _loops:
        errors: list[Exception] = []
        monkey = _gevent()
        start = (
            monkey.get_original("_thread", "start_new_thread")
            if monkey
            else _thread.start_new_thread
        )
        with _waiting() as wake:
            start(_serve, (wake, errors))
        if errors:
            raise AnswerError(
                "unavailable", f"the background thread cannot start: {errors[0]!r}"
            ) from errors[0]
        # These handlers run in reverse order, and before those of `atexit`. Looking up a host needs
        # a thread pool.
        importlib.import_module("concurrent.futures.thread")
        with suppress(RuntimeError):
            getattr(threading, "_register_atexit", importlib.import_module("atexit").register)(
                _finish_at_exit
            )
    return _loops[os.getpid()]


def _serve(wake: Callable[[], object], errors: list[Exception]) -> None:
    try:
        # A policy may give uvloop, which does not work with gevent's patches.
        loop = asyncio.SelectorEventLoop()
        is_first = _loops.setdefault(os.getpid(), loop) is loop
    except Exception as error:
        errors.append(error)
        return
    finally:
        wake()
    if is_first:
        loop.run_forever()
    loop.close()


def _finish_at_exit() -> None:
    if os.getpid() in _loops:
        call(finish_requests(SHUTDOWN_SECONDS))


@contextmanager
def _waiting() -> Iterator[Callable[[], object]]:
    """Waits at the end of the block until another thread has called the function."""
    if not _gevent():
        lock = threading.Lock()
        lock.acquire()
        yield lock.release
        lock.acquire()
        return
    # A socket lets other greenlets run meanwhile, and any thread can close its other end.
    near, far = _socket.socketpair()
    with socket.socket(fileno=near.detach()) as waiter:
        waiter.settimeout(None)
        yield lambda: _hang_up(far)
        waiter.recv(1)


def _hang_up(far: _socket.socket) -> None:
    # The child of a fork may hold the socket, too.
    with suppress(OSError):
        far.shutdown(socket.SHUT_WR)
    far.close()


def _gevent() -> Any:
    monkey = sys.modules.get("gevent.monkey")
    return monkey if monkey and monkey.is_module_patched("socket") else None


def _is_running_here(loop: asyncio.AbstractEventLoop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
