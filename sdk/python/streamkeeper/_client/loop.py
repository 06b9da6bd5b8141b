"""One event loop in the background, which does the work of all synchronous calls of a process.

It runs in a thread of the operating system, also under gevent: in a greenlet, it would look like a
running loop to all other greenlets, and would stop while a job computes.
"""

from __future__ import annotations

import _socket
import _thread
import asyncio
import os
import socket
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from .tasks import spawn

T = TypeVar("T")

_loops: dict[int, asyncio.AbstractEventLoop] = {}
"""By process id: the child of a fork has no threads."""


class WouldBlock(RuntimeError):
    """A synchronous call was made in the event loop that has to do its work."""


def call(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine in the background, and waits for its result."""
    return call_in(background(), work)


def call_in(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """The same in the given loop of another thread. An exception in the caller, such as a timeout,
    cancels it.
    """
    if running_loop() is loop:
        work.close()
        raise WouldBlock("this synchronous call would block its own event loop: use the async form")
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
    """The loop, which the first call starts. Raises a `RuntimeError` if that fails."""
    if not is_started():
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
            raise RuntimeError(f"the background thread cannot start: {errors[0]!r}") from errors[0]
    return _loops[os.getpid()]


def is_started() -> bool:
    return os.getpid() in _loops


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


def running_loop() -> asyncio.AbstractEventLoop | None:
    """The event loop of the caller's thread, if one runs there."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
