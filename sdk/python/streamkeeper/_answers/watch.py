"""Lets a reader outlast its client, until the writer's next sign of life.

Only a reader notices a dead writer, after `dead_after` of silence. If a client reconnects more
often, each of its readers would begin that time again, and none would reach its end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar
from weakref import WeakValueDictionary

from .._client.tasks import spawn
from .lead import Deliver
from .store.stream import Incarnation

T = TypeVar("T")

_watching: WeakValueDictionary[object, asyncio.Task[Any]] = WeakValueDictionary()
"""Such a reader for each answer. One is enough, however many clients leave."""


async def outlast_client(
    incarnation: Incarnation, follow: Callable[[Deliver], Coroutine[Any, Any, T]], show: Deliver
) -> T:
    """Runs `follow(show)`. If the caller is cancelled, that continues until the next data."""
    has_left = False
    is_showing = False

    async def on_data(data: bytes) -> None:
        nonlocal is_showing
        if has_left:
            raise asyncio.CancelledError
        is_showing = True
        await show(data)
        is_showing = False

    task = spawn(follow(on_data), None)
    try:
        await asyncio.wait([task])
    except asyncio.CancelledError:
        has_left = True
        stream = incarnation.stream
        key = (task.get_loop(), stream.url, incarnation.id, stream.options.identity)
        other = _watching.get(key)
        if is_showing or (other and not other.done()):
            task.cancel()
        else:
            _watching[key] = task
        raise
    return task.result()
