"""The public function that stores one message, which checks its arguments."""

from __future__ import annotations

import asyncio
import enum
import ssl
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from ..._client.failure import Failure
from ..._client.loop import background, call, run_in, running_loop
from ..._client.tasks import logger
from .._types import Status
from .appends import current_appends
from .format import format_of
from .function import HEADER_VALUE, prepare
from .limits import deadline_of, within
from .link import Link
from .once import Appended, store_as_producer, store_with_key

_MAX_KEY_CHARACTERS = 256

_NOT_AWAITED = (
    "`append` has stored nothing, because its coroutine never ran. While an event loop runs in the "
    "caller's thread, you must await it"
)


class _Key(enum.Enum):
    OMITTED = enum.auto()


if TYPE_CHECKING:

    class _AppendedOrCoroutine(Appended, Coroutine[Any, Any, Appended]):
        """A type checker cannot know whether an event loop runs."""

else:
    _AppendedOrCoroutine = Appended


def append(
    url: str | Callable[[], str | Awaitable[str]],
    message: Any,
    *,
    key: str | int | _Key = _Key.OMITTED,
    timeout: float | None = None,
    content_type: str = "application/json",
    ttl: int | None = None,
    headers: Mapping[str, str]
    | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]]
    | None = None,
    on_status: Callable[[Status], object] | None = None,
    request_timeout: float = 30.0,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> _AppendedOrCoroutine:
    """Stores one message, and returns `Appended` once it is durable. It creates the stream if that
    is missing, and leaves nothing running, so it suits a short request or a serverless function.

        is_new, offset = append(url, event, key=event["id"], timeout=10)

    If an event loop runs in the caller's thread, it returns a coroutine, which you must await. That
    also applies to a plain function that async code calls. Elsewhere, it blocks. If a worker's
    handler returns before that coroutine has finished, its batch fails.

    It retries as a writer does, and its own retries store the message once. For many messages, a
    writer is much faster.

    Args:
        url: The stream's URL, or a function as for `open_writer`.
        message: As for `Writer.append`. Text and bytes must not be empty.
        key: Identifies the message, as the id of an event does. The stream stores only the first
            message with a key, and does not compare later ones. It remembers a key for at least a
            week, while that is among its 100,000 newest. A key is an integer, or 1 to 256 printable
            ASCII characters without spaces at the ends. `7` and `"7"` are the same key. `None` is
            an error, because an event's id may be missing.
        timeout: Seconds for the whole call. By default, it outlasts any outage.
        content_type: As for `open_writer`, like all further options.

    Raises:
        StreamError: If the server refuses the message. With a `key`, a server that would ignore it
            causes the code `refused`, before any data is sent.
        TimeoutError: After `timeout`. The message may be stored then, as after a cancellation.
            Only a call with the same `key` can repeat it safely.
        ValueError: At once, if an argument is invalid. A wrong type causes a `TypeError`.
    """
    link, settings = prepare(
        url,
        name=None,
        close=False,
        content_type=content_type,
        ttl=ttl,
        headers=headers,
        on_status=on_status,
        request_timeout=request_timeout,
        tls=tls,
        trust_env=trust_env,
    )
    format = format_of(content_type)
    body = format.join([format.encode(message)])
    if not body:
        raise ValueError("`message` must not be empty")
    if key is _Key.OMITTED:
        store = partial(store_as_producer, link, settings, body)
    else:
        store = partial(store_with_key, link, settings, body, _text_of_key(key))
    work = partial(_limited, link, store, deadline_of(timeout))
    return cast(_AppendedOrCoroutine, _awaitable(link, work) if running_loop() else call(work()))


def _text_of_key(key: object) -> str:
    if isinstance(key, bool) or not isinstance(key, (str, int)):
        raise TypeError(f"`key` must be a string or an integer, not {type(key).__name__}")
    text = key if isinstance(key, str) else f"{key:d}"
    if len(text) > _MAX_KEY_CHARACTERS or not HEADER_VALUE.fullmatch(text):
        raise ValueError(
            f"`key` must have 1 to {_MAX_KEY_CHARACTERS} printable ASCII characters, without "
            "spaces at its ends"
        )
    return text


def _limited(
    link: Link, store: Callable[[], Awaitable[Appended]], deadline: float | None
) -> Coroutine[Any, Any, Appended]:
    """Call it in the application's thread, as `within`."""
    limited = within(deadline, store)

    async def explained() -> Appended:
        try:
            return await limited
        except Failure as failure:
            raise link.error(failure) from failure.__cause__
        except TimeoutError as error:
            message = f"{link.prefix}{error}. The message may or may not be stored"
            raise TimeoutError(message) from None

    return explained()


def _awaitable(
    link: Link, work: Callable[[], Coroutine[Any, Any, Appended]]
) -> Coroutine[Any, Any, Appended]:
    """Python's own warning of a forgotten `await` appears only once, and not in the log."""

    async def append() -> Appended:
        reminder.detach()
        link.functions.caller_loop = asyncio.get_running_loop()
        try:
            return await run_in(background(), work())
        finally:
            unfinished.discard(link)

    appends = current_appends.get()
    unfinished = appends.calls if appends else set()
    unfinished.add(link)
    coroutine = append()
    reminder = weakref.finalize(coroutine, logger.error, _NOT_AWAITED)
    return coroutine
