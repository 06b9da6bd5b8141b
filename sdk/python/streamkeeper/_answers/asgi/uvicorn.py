"""Detects that uvicorn is shutting down, and ends a recycled gunicorn worker in order.

ASGI has no event for the start of a shutdown: the lifespan ends only after all responses. So this
module finds uvicorn's server object among the tasks of the event loop.
"""

from __future__ import annotations

import asyncio
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from ..._client.tasks import spawn
from ..running import finish_requests
from .frames import calling_frames, warn_once

_POLL_SECONDS = 0.5

_servers: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.WeakSet[Any]]
_servers = weakref.WeakKeyDictionary()


def is_exiting() -> bool:
    """Whether uvicorn waits for open responses, after a signal or at its limit of requests."""
    return any(
        (server.should_exit or _has_stopped_listening(server)) and server.server_state.connections
        for server in _find_servers()
    )


def drain_when_recycled(timeout: float) -> None:
    """Under gunicorn, gives running answers `timeout` seconds after `--max-requests` is reached."""
    for server in _find_servers():
        if server.config.callback_notify:
            spawn(_drain_when_recycled(server, timeout))


async def _drain_when_recycled(server: Any, timeout: float) -> None:
    while not _has_stopped_listening(server):  # noqa: ASYNC110
        await asyncio.sleep(_POLL_SECONDS)
    if server.should_exit:
        return
    # uvicorn sends gunicorn no more heartbeats now, so gunicorn would kill the worker as stuck.
    draining = spawn(finish_requests(timeout))
    while not draining.done():
        await server.config.callback_notify()
        await asyncio.wait([draining], timeout=_POLL_SECONDS)


def _has_stopped_listening(server: Any) -> bool:
    return any(not listener.is_serving() for listener in getattr(server, "servers", ()))


def _find_servers() -> weakref.WeakSet[Any]:
    loop = asyncio.get_running_loop()
    if loop not in _servers:
        _servers[loop] = weakref.WeakSet(filter(None, _search_tasks()))
        # A program may import uvicorn, and run under another server.
        if not _servers[loop] and any(name.startswith("uvicorn.") for name, _ in calling_frames()):
            warn_once(
                "uvicorn's server",
                "open tabs delay a shutdown, and gunicorn may kill a worker that it recycles",
            )
    return _servers[loop]


def _search_tasks() -> Iterator[Any]:
    module = sys.modules.get("uvicorn.server")
    for task in asyncio.all_tasks() if module else ():
        coroutine: Any = task.get_coro()
        while frame := getattr(coroutine, "cr_frame", None):
            if frame.f_globals is vars(module) and frame.f_code.co_name == "serve":
                yield frame.f_locals.get("self")
            coroutine = coroutine.cr_await
