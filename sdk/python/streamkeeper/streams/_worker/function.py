"""The public function, which checks its arguments."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import math
import ssl
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Literal, overload

from ..._client.credentials import Credentials, parse_url
from ..._client.loop import running_loop
from ..._client.tasks import logger
from .._callbacks import bound, warn_of_status
from .._types import Status
from .awaiting import run_awaiting
from .blocking import run_blocking
from .subscription import base_of
from .values import (
    LONGEST_PAUSE_SECONDS,
    Failed,
    Headers,
    Settings,
    Skipped,
    Subscription,
    WorkBatch,
)

_PAGE_BYTES = 1 << 16


@overload
def work(  # type: ignore[overload-overlap]
    url: str,
    handler: Callable[[str, WorkBatch], Coroutine[Any, Any, object]],
    *,
    create: Subscription | None = ...,
    concurrency: int = ...,
    single: bool | Literal["request"] = ...,
    page_size: int | None = ...,
    lease: float | None = ...,
    exclusive: bool = ...,
    name: str = ...,
    timeout: float | None = ...,
    grace: float = ...,
    stop: threading.Event | asyncio.Event | None = ...,
    until_idle: bool = ...,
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
    single: bool | Literal["request"] = ...,
    page_size: int | None = ...,
    lease: float | None = ...,
    exclusive: bool = ...,
    name: str = ...,
    timeout: float | None = ...,
    grace: float = ...,
    stop: threading.Event | None = ...,
    until_idle: bool = ...,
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
    single: bool | Literal["request"] = False,
    page_size: int | None = None,
    lease: float | None = None,
    exclusive: bool = False,
    name: str = "worker",
    timeout: float | None = None,
    grace: float = 0,
    stop: threading.Event | asyncio.Event | None = None,
    until_idle: bool = False,
    retry_pause: float = 1.0,
    headers: Headers = None,
    on_event: Callable[[Skipped | Failed], object] | None = None,
    on_status: Callable[[Status], object] | None = None,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Coroutine[Any, Any, None] | None:
    """Calls `handler(stream, batch)` for the new data of a subscription's streams, at least once.

    Any number of workers share a subscription. The batches of a stream arrive in order, one at a
    time, each at any worker. A batch is acknowledged after the handler has returned. If the handler
    raises an exception, only that stream pauses. It is then read again from the same
    `start_offset`, so without `single` the repeated batch may contain newer data as well.

    `sys.exit` in a handler is such a failure, unless a signal handler has called it. To receive the
    batch again later without a failure, raise `RetryAfter`.

    If a handler appends with an ordinary writer, its batch waits until those messages are stored,
    and fails if that writer fails first. That excludes appends with `timeout=0`. A thread that does
    not inherit the handler's context variables must flush the writer itself.

    With a plain handler, this call blocks. The handler and `on_event` run in the caller's thread,
    and with a higher `concurrency` also in further ones. `headers` and `on_status` run in other
    threads. With an `async def` handler, await this call. All such handlers together must not
    block the event loop for a third of the lease, and native code must not keep the global
    interpreter lock for that long. Each call of a function receives a copy of this call's context
    variables.

    A handler is *aborted* when the worker loses its hold on the stream, after `timeout`, or `grace`
    after a stop. That cancels an `async def` handler, and sets `batch.lost`. The batch is then not
    acknowledged, even if the handler returns. A stopped worker waits for its handlers. Then it
    acknowledges the finished batches and returns the rest, for which it waits at most 5 s.

    A handler that outlives its abort by a lease is logged. If such handlers fill all slots, or are
    all that a stopped worker waits for, this call raises a `RuntimeError`. Let that end the
    process. The caller's own thread must leave its handler first. Only the main thread can be
    interrupted for that, by `SystemExit`, and not inside native code.

    In the main thread, SIGTERM stops the worker and then ends the program with the status 0, unless
    the program handles that signal itself. With a plain handler, Ctrl-C is a stop too. After either
    signal, the abort raises its exception in a plain handler that runs in the main thread. A second
    Ctrl-C aborts at once, and so does the cancellation of this call. To interrupt the main thread,
    a plain worker uses SIGURG and `signal.set_wakeup_fd`, unless the program does.

    Args:
        url: The subscription's URL, such as
            `http://localhost:4437/v1/stream/__ds/subscriptions/ID`.
        create: Creates the subscription, or confirms that it exists with this configuration.
        concurrency: The number of streams whose handlers run at once in this worker.
        single: Passes one message in each batch. It fails each stream that is not JSON, because
            writers join their appends of text or bytes. `"request"` accepts such streams, and
            passes the data of one whole request.
        page_size: The most bytes in a batch, unless its only message is larger. Text continues
            to the end of its last line, for up to 1 MiB. The default is 65,536.
        lease: Seconds after which the streams of this worker go to another one, if it has gone
            silent. It is from 1 to 600. The default is the subscription's.
        exclusive: Runs handlers only while no other worker of the subscription does.
        name: The name that the server shows for this worker, with random digits.
        timeout: Seconds after which a handler is aborted, and its batch fails with a
            `TimeoutError`. They include the wait for its output. The worker keeps the stream until
            the handler has ended, but at most for one more lease. A plain handler is not
            interrupted, so it must watch `batch.lost`. By default, there is no limit.
        grace: Seconds for which running handlers may continue after a stop. They must then obey
            only their abort, and not `stop`: a handler that returns earlier counts as finished.
        stop: Stops the worker when it is set. It takes no new work, and the call then returns.
        until_idle: Returns when no stream is ready or running in any worker, as a test or a
            scheduled job needs. It does not wait for streams that pause after `RetryAfter` or an
            earlier failure. The first failed batch stops the worker, and the call then raises that
            error. An outage of the server is still retried without a limit. A server before
            0.4.0 never reports that it is idle.
        retry_pause: Seconds before a failed stream is tried again. The pause doubles with each
            further failure, up to a minute.
        headers: As for `follow`, like `on_status`, `tls` and `trust_env`.
        on_event: Called for skipped data and failed batches, one call at a time. By default, they
            are warnings of the logger `streamkeeper`.

    Raises:
        StreamError: If the server refuses the worker, for example with `not_found` if the
            subscription does not exist or is deleted. All other failures are retried without a
            limit.
        TypeError: If a handler appends to its output with neither `count` nor `replay`, or both.
        ValueError: At once, if an argument is invalid. A wrong type causes a `TypeError`, and so
            does a handler that is a generator, or returns one or a coroutine.
    """
    headers = bound(headers)
    credentials = Credentials(parse_url(url), headers, tls, trust_env)
    base_of(credentials.initial.url)
    _check_handler(handler)
    if not isinstance(create, (Subscription, type(None))):
        raise TypeError("`create` must be a `Subscription`")
    if not isinstance(concurrency, int) or concurrency < 1:
        raise ValueError("`concurrency` must be a whole number above 0")
    if page_size is not None and not (type(page_size) is int and page_size > 0):
        raise ValueError("`page_size` must be a whole number of bytes above 0")
    if type(single) is not bool and single != "request":
        raise ValueError('`single` must be True, False or "request"')
    if single and page_size:
        raise ValueError("`single` and `page_size` exclude each other")
    if lease is not None and not 1 <= lease <= 600:
        raise ValueError("`lease` must be seconds from 1 to 600")
    if timeout is not None and not timeout > 0:
        raise ValueError("`timeout` must be seconds above 0")
    if not grace >= 0:
        raise ValueError("`grace` must be seconds, at least 0")
    if not retry_pause > 0:
        raise ValueError("`retry_pause` must be seconds above 0")
    settings = Settings(
        credentials=credentials,
        headers=headers,
        create=create,
        concurrency=concurrency,
        single=single,
        page_size=1 if single else page_size or _PAGE_BYTES,
        lease=lease,
        exclusive=bool(exclusive),
        name=str(name),
        timeout=timeout or math.inf,
        grace=grace,
        retry_pause=min(retry_pause, LONGEST_PAUSE_SECONDS),
        is_stopped=stop.is_set if stop else lambda: False,
        until_idle=bool(until_idle),
        on_event=bound(on_event or _warn_of_event),
        on_status=bound(on_status or warn_of_status),
        context=contextvars.copy_context(),
    )
    if inspect.iscoroutinefunction(handler):
        return run_awaiting(handler, settings)
    if running_loop():
        raise TypeError("a plain `handler` would block the event loop: define it with `async def`")
    run_blocking(handler, settings)
    return None


def _check_handler(handler: object) -> None:
    if not callable(handler):
        raise TypeError("`handler` must be a function")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("`handler` must not be a generator, because its code would never run")


def _warn_of_event(event: Skipped | Failed) -> None:
    if isinstance(event, Failed):
        message = "%s has failed. Trying again in %g s."
        logger.warning(message, event.stream, event.pause, exc_info=event.error)
    else:
        rest = f", and that of {event.others} other streams" if event.others else ""
        message = "%s: skipped the removed data from %s to %s%s"
        logger.warning(message, event.stream, event.start_offset, event.offset, rest)
