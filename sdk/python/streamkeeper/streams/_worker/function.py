"""The public function, which checks its arguments."""

from __future__ import annotations

import asyncio
import inspect
import ssl
import threading
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, overload

from ..._client.loop import running_loop
from ..._client.tasks import logger
from .._callbacks import guarded, warn_of_status
from .._types import Status
from .blocking import run_blocking
from .run import Run
from .subscription import SubscriptionClient
from .values import Failed, Settings, Skipped, Subscription, WorkBatch

Headers = Mapping[str, str] | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]] | None


@overload
def work(  # type: ignore[overload-overlap]
    url: str,
    handler: Callable[[str, WorkBatch], Coroutine[Any, Any, object]],
    *,
    create: Subscription | None = ...,
    concurrency: int = ...,
    name: str = ...,
    stop: threading.Event | asyncio.Event | None = ...,
    retry_pause: float = ...,
    headers: Headers = ...,
    on_event: Callable[[Skipped | Failed], object] | None = ...,
    on_status: Callable[[Status], object] | None = ...,
    tls: ssl.SSLContext | None = ...,
    trust_env: bool = ...,
) -> Coroutine[Any, Any, None]: ...


@overload
def work(
    url: str,
    handler: Callable[[str, WorkBatch], object],
    *,
    create: Subscription | None = ...,
    concurrency: int = ...,
    name: str = ...,
    stop: threading.Event | None = ...,
    retry_pause: float = ...,
    headers: Headers = ...,
    on_event: Callable[[Skipped | Failed], object] | None = ...,
    on_status: Callable[[Status], object] | None = ...,
    tls: ssl.SSLContext | None = ...,
    trust_env: bool = ...,
) -> None: ...


def work(
    url: str,
    handler: Callable[[str, WorkBatch], Any],
    *,
    create: Subscription | None = None,
    concurrency: int = 1,
    name: str = "worker",
    stop: threading.Event | asyncio.Event | None = None,
    retry_pause: float = 1.0,
    headers: Headers = None,
    on_event: Callable[[Skipped | Failed], object] | None = None,
    on_status: Callable[[Status], object] | None = None,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Coroutine[Any, Any, None] | None:
    """Calls `handler(stream, batch)` for the new data of a subscription's streams, at least once.

    The batches of a stream arrive in order, one at a time. A batch is acknowledged after the
    handler has returned. If the handler raises an exception, the worker continues with other
    streams, and later reads again from the same `start_offset`, so the repeated batch may contain
    newer data as well. One worker of a subscription works at a time, and the others wait.

    With a plain handler, this call blocks. The handler runs in the caller's thread, and with a
    higher `concurrency` also in further ones. All other callbacks run in a background thread, and
    must not block. In the main thread, Ctrl-C and SIGTERM interrupt the handler and end the
    program, unless it handles these signals itself.

    With an `async def` handler, await this call, and cancel it to stop. A running handler is
    cancelled when the worker stops or loses its lease. It must not block the event loop for a third
    of the lease.

    If the worker stops or loses its lease while a handler runs, that batch is not acknowledged,
    even if the handler returns. A stopped worker waits for its handlers. Then it acknowledges the
    earlier batches and releases the rest, for which it waits at most 5 s.

    Args:
        url: The subscription's URL, such as
            `http://localhost:4437/v1/stream/__ds/subscriptions/ID`.
        create: Creates the subscription, or confirms that it exists with this configuration. A
            subscription does not deliver the data that existed before it.
        concurrency: The number of streams whose handlers run at once.
        name: The name that the server shows as the holder of the lease.
        stop: Stops the worker when it is set. The call then returns.
        retry_pause: Seconds before a failed stream is tried again. The pause doubles with each
            further failure, up to a minute.
        headers: As for `follow`, like `on_status`, `tls` and `trust_env`.
        on_event: Called for skipped data and failed batches. By default, they are warnings of the
            logger `streamkeeper`.

    Raises:
        StreamError: If the server refuses the worker, for example with `not_found` if the
            subscription does not exist. All other failures are retried without a limit.
        ValueError: At once, if an argument is invalid. A wrong type causes a `TypeError`.
    """
    if not callable(handler):
        raise TypeError("`handler` must be a function")
    if not isinstance(create, (Subscription, type(None))):
        raise TypeError("`create` must be a `Subscription`")
    if not isinstance(concurrency, int) or concurrency < 1:
        raise ValueError("`concurrency` must be a whole number above 0")
    if not retry_pause > 0:
        raise ValueError("`retry_pause` must be seconds above 0")
    client = SubscriptionClient(url, headers, tls, trust_env)
    settings = Settings(
        create,
        concurrency,
        name,
        retry_pause,
        is_stopped=stop.is_set if stop else lambda: False,
        on_event=guarded("on_event", on_event or _warn_of_event),
        on_status=guarded("on_status", on_status or warn_of_status),
    )
    if inspect.iscoroutinefunction(handler):
        return Run(client, handler, settings).until_stopped()
    if running_loop():
        raise TypeError("a plain `handler` would block the event loop: define it with `async def`")
    run_blocking(client, handler, settings)
    return None


def _warn_of_event(event: Skipped | Failed) -> None:
    if isinstance(event, Failed):
        message = "%s has failed. Trying again in %g s."
        logger.warning(message, event.stream, event.pause, exc_info=event.error)
    else:
        message = "%s: skipped the removed data from %s to %s"
        logger.warning(message, event.stream, event.start_offset, event.offset)
