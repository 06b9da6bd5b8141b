"""The one place that runs the application's code apart from its request.

Models, jobs and hooks outlive their request, or never had one. So the framework does not clean up
after them, and this module does:

* Under Django, each of them runs its queries in a thread of its own. The database connections of
  that thread are closed when the code ends, however it ends.
* A long response releases the database connections of its request before it streams.
* Blocking functions run in the package's threads. The application may fill the default executor.

Django and asgiref are used only if the application has imported them.
"""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from .._client.tasks import logger, run_in_pool

T = TypeVar("T")


@contextmanager
def own_resources() -> Iterator[None]:
    """Gives the rest of this task its own thread for `sync_to_async`, until the block ends."""
    asgiref = sys.modules.get("asgiref.sync")
    if not asgiref:
        yield
        return
    # `async with ThreadSensitiveContext()` would reuse the thread of the request.
    owner = asgiref.ThreadSensitiveContext()
    asgiref.AsyncToSync.executors.current = None
    asgiref.SyncToAsync.thread_sensitive_context.set(owner)
    try:
        yield
    finally:
        _end_thread(asgiref, owner)


async def outlive_request(task: asyncio.Task[T]) -> T:
    """Waits for a task that shares the request's thread, and continues if the client leaves."""
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        asgiref = sys.modules.get("asgiref.sync")
        if asgiref and (owner := asgiref.SyncToAsync.thread_sensitive_context.get(None)):
            # Django cleans up now, but the task may still open a connection.
            task.add_done_callback(lambda _: _end_thread(asgiref, owner))
        raise


async def call_hook(hook: Callable[[T], object], argument: T) -> None:
    """Calls a hook. One that is not `async` runs in a thread. Call this in a task of its own."""
    is_async = inspect.iscoroutinefunction(hook)
    result = hook(argument) if is_async else await in_thread(hook, argument)
    if inspect.isawaitable(result):
        await finish_hook(result)


async def finish_hook(result: Awaitable[object]) -> None:
    """Awaits the result of a hook. Call this in a task of its own."""
    with own_resources():
        await result


async def in_thread(function: Callable[..., T], *arguments: object, pool: str = "hooks") -> T:
    """Runs a blocking function of the application, with the caller's context variables."""
    work = _closing_connections(function, *arguments)
    return await run_in_pool(pool, work)


def start_thread(function: Callable[[], object]) -> None:
    """The same for a caller without an event loop. Under gevent, the thread is a greenlet."""
    work = _closing_connections(function)
    threading.Thread(target=work, name="streamkeeper", daemon=True).start()


async def release_request() -> None:
    """Closes the database connections of the current ASGI request."""
    if _django_connections() and (asgiref := sys.modules.get("asgiref.sync")):
        await asgiref.sync_to_async(_close_connections)()


def release_request_soon() -> None:
    """The same without waiting. Otherwise a hook could wait for the connection of its request,
    while that request waits for the hook.
    """
    asgiref = sys.modules.get("asgiref.sync")
    owner = asgiref and asgiref.SyncToAsync.thread_sensitive_context.get(None)
    if (
        asgiref
        and owner
        and (executor := asgiref.SyncToAsync.context_to_thread_executor.get(owner))
    ):
        with suppress(RuntimeError):
            executor.submit(_close_connections)


async def released(body: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    """Wraps the body of a Django response under ASGI, so that it holds no database connection.

    The body starts after all middleware has run, which may have used the database as well.
    """
    try:
        await release_request()
        async for chunk in body:
            yield chunk
    finally:
        await body.aclose()


def sync_released(body: Iterator[bytes]) -> Iterator[bytes]:
    """The same under WSGI."""
    _close_connections()
    yield from body


def _closing_connections(function: Callable[..., T], *arguments: object) -> Callable[[], T]:
    context = contextvars.copy_context()

    def work() -> T:
        try:
            return context.run(function, *arguments)
        finally:
            _close_connections()

    return work


def _end_thread(asgiref: Any, owner: object) -> None:
    """Does not wait, because a cancelled query may still occupy the thread."""
    if executor := asgiref.SyncToAsync.context_to_thread_executor.pop(owner, None):
        # An executor accepts no work while the interpreter exits.
        with suppress(RuntimeError):
            executor.submit(_close_connections)
        executor.shutdown(wait=False)


def _django_connections() -> Any:
    database = sys.modules.get("django.db")
    is_configured = database and sys.modules["django.conf"].settings.configured
    return getattr(database, "connections", None) if is_configured else None


def _close_connections() -> None:
    """Closes the connections of this thread. One in a transaction, as in a test, remains open."""
    connections = _django_connections()
    for connection in connections.all() if connections else ():
        if connection.in_atomic_block:
            continue
        try:
            connection.close()
        except Exception:
            logger.exception("cannot close the database connection %r", connection.alias)
