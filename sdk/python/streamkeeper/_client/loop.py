"""One event loop in the background, which does the work of all synchronous calls of a process.

It runs in a thread of the operating system, also under gevent: in a greenlet, it would look like a
running loop to all other greenlets, and would stop while a job computes.
"""

from __future__ import annotations

import _socket
import asyncio
import os
import socket
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Literal, TypeVar

from .exit import at_exit
from .logs import logging_elsewhere
from .tasks import spawn
from .threads import finish_serial_calls, gevent_monkey, start_thread

T = TypeVar("T")

_Purpose = Literal["background", "application"]

_SIGNAL_SECONDS = 1.0
"""If the kernel gives a signal to another thread, its handler waits until the main thread wakes."""

_loops: dict[tuple[int, _Purpose], asyncio.AbstractEventLoop] = {}
"""By process id: the child of a fork has no threads."""


class WouldBlock(RuntimeError):
    """The event loop that has to do the work of a call cannot run while the call waits."""


def call(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine in the background, and waits for its result."""
    try:
        loop = background()
    except RuntimeError:
        work.close()
        raise
    return call_in(loop, work)


def call_in(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """The same in the given loop of another thread. An exception in the caller, such as a timeout,
    cancels it.
    """
    if running_loop() is loop:
        work.close()
        raise WouldBlock("this synchronous call would block its own event loop: use the async form")
    with _running(loop, work) as (start, tasks), waiting() as wake:
        start(wake)
    return tasks[0].result()


async def run_in(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    """As `call_in`, for a coroutine. Unlike `run_coroutine_threadsafe`, it shares no lock with the
    other loop, which an exception from a signal handler could leave held.
    """
    has_ended, wake = wakeable()
    with _running(loop, work) as (start, tasks):
        start(wake)
        await has_ended
    return tasks[0].result()


def wakeable() -> tuple[asyncio.Future[None], Callable[[], object]]:
    """A future of the running loop, and a function by which any thread completes it."""
    here = asyncio.get_running_loop()
    woken: asyncio.Future[None] = here.create_future()

    def complete() -> None:
        if not woken.done():
            woken.set_result(None)

    return woken, lambda: _tell(here, complete)


@contextmanager
def _running(
    loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]
) -> Iterator[tuple[Callable[[Callable[[], object]], object], list[asyncio.Task[T]]]]:
    """Yields a function that starts the task and takes a callback for its end, and a list that will
    contain the task. An exception in the block cancels the task.
    """
    if sys.is_finalizing():
        work.close()
        raise WouldBlock("the program has ended, so this call cannot wait")
    tasks: list[asyncio.Task[T]] = []

    def start(wake: Callable[[], object]) -> None:
        tasks.append(spawn(work, None))
        tasks[0].add_done_callback(lambda _: wake())

    try:
        yield lambda wake: loop.call_soon_threadsafe(start, wake), tasks
    except BaseException:
        _tell(loop, lambda: [task.cancel() for task in tasks])
        raise


def _tell(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Calls a function in a loop, unless that is closed."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)


def background() -> asyncio.AbstractEventLoop:
    """The loop, which the first call starts. Raises a `RuntimeError` if that fails."""
    return _loop_for("background")


def application_loop() -> asyncio.AbstractEventLoop:
    """A second loop, for async functions of an application that has no running loop. They may block
    or log, which the background loop must not.
    """
    return _loop_for("application")


def is_started() -> bool:
    return (os.getpid(), "background") in _loops


def can_wait() -> bool:
    """Whether the background loop runs while the caller waits. `__del__` may be called in that loop
    itself, or after the interpreter has frozen it.
    """
    if sys.is_finalizing():
        return False
    here = running_loop()
    return not here or here is not _loops.get((os.getpid(), "background"))


def _loop_for(purpose: _Purpose) -> asyncio.AbstractEventLoop:
    key = (os.getpid(), purpose)
    if key not in _loops:
        _check_threads()
        errors: list[Exception] = []
        with waiting() as wake:
            start_thread(lambda: _serve(purpose, wake, errors))
        if errors:
            raise RuntimeError(f"the background thread cannot start: {errors[0]!r}") from errors[0]
        at_exit(finish_serial_calls, again_after_threads=True)
    return _loops[key]


def _check_threads() -> None:
    if sys.is_finalizing():
        raise RuntimeError("the background thread cannot start, because the program has ended")
    patcher = sys.modules.get("eventlet.patcher")
    if patcher and patcher.is_monkey_patched("thread"):
        raise RuntimeError(
            "streamkeeper needs a background thread, and does not work with the green threads of "
            "eventlet: use threads, asyncio or gevent"
        )


def _serve(purpose: _Purpose, wake: Callable[[], object], errors: list[Exception]) -> None:
    with ExitStack() as logging:
        try:
            # Even the creation of a loop logs.
            logging.enter_context(logging_elsewhere())
            # A policy may give uvloop, which does not work with gevent's patches.
            loop = asyncio.SelectorEventLoop()
            is_first = _loops.setdefault((os.getpid(), purpose), loop) is loop
        except Exception as error:
            errors.append(error)
            return
        finally:
            wake()
        if purpose == "application":
            logging.close()
        while is_first:
            # A task of the application can end `run_forever` with these.
            with suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()
        loop.close()


@contextmanager
def waiting() -> Iterator[Callable[[], object]]:
    """Waits at the end of the block until another thread has called the function."""
    if not gevent_monkey():
        lock = threading.Lock()
        lock.acquire()
        yield lock.release
        while not lock.acquire(timeout=_SIGNAL_SECONDS):
            pass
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


def running_loop() -> asyncio.AbstractEventLoop | None:
    """The event loop of the caller's thread, if one runs there."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
