"""The public function, which checks its arguments."""

from __future__ import annotations

import re
import ssl
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Literal

from .._types import Status
from .claim import Settings
from .link import Link
from .writer import Writer

HEADER_VALUE = re.compile(r"[!-~]([ -~]*[!-~])?")
"""Text that a header carries unchanged."""

_LONGEST_REQUEST_SECONDS = 1e6


def open_writer(
    url: str | Callable[[], str | Awaitable[str]],
    *,
    name: str | None = None,
    replay: bool | Literal["unchecked"] = False,
    content_type: str = "application/json",
    ttl: int | None = None,
    close: bool = True,
    headers: Mapping[str, str]
    | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]]
    | None = None,
    on_status: Callable[[Status], object] | None = None,
    request_timeout: float = 30.0,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Writer:
    """Opens a writer that stores each message once and in order, or raises a `StreamError`. It
    creates the stream if that is missing, and never writes to a later stream of the same name.

        with open_writer("http://localhost:4437/v1/stream/news") as writer:
            writer.append({"title": "Hello"})

    Outside the `with` block, each `append` waits until its message is stored.

    With `async with` or `await`, you receive an `AsyncWriter`. Inside a running event loop, the
    writer therefore opens at its first use; elsewhere at once.

    Only the server's own refusal, or a proxy's 413, ends the writer. It retries every other failure
    without a limit, after a pause of up to 4 s plus the response's `Retry-After`.

    Args:
        url: The stream's URL, or a function as for `headers`. A URL that is signed for POST cannot
            create the stream.
        name: A stable name of the job, in printable ASCII. A newer writer of that name supersedes
            this one, and learns its `count`. Without a name, any number of writers share the
            stream.
        replay: Skips the first `count` calls of `append`, for a job that repeats its messages from
            the beginning. It needs a `name`. If those messages differ from the stored ones, the
            writer ends with `other_input` before it stores anything. Too few fail only `close`.
            `"unchecked"` only counts, for messages that differ between runs, as with times.
        content_type: The type of the stream.
        ttl: Seconds without a read or write after which the stream expires, if this call creates
            it.
        close: Whether the end of a `with` block closes the stream. With `False` it detaches, so
            that other writers can continue.
        headers: The headers of each request, or a function that returns them. A plain function
            runs in another thread; an async one in the loop of `async with`. Writers with equal
            headers share requests. For a shared request, the result of a function is reused for up
            to a second. All functions see the context variables of this call.
        on_status: Called when the writer has connected, and whenever it fails for a new reason. It
            runs in the loop of `async with`, or else in another thread, and should not block.
            By default, failures are warnings of the logger `streamkeeper`.
        request_timeout: Seconds of silence after which a request is repeated.
        tls: The settings for HTTPS, such as your own authority or a client certificate.
        trust_env: Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.

    Raises:
        ValueError: If an argument is invalid. A wrong type causes a `TypeError`.
    """
    link, settings = prepare(
        url,
        name=name,
        replay=replay,
        content_type=content_type,
        ttl=ttl,
        close=close,
        headers=headers,
        on_status=on_status,
        request_timeout=request_timeout,
        tls=tls,
        trust_env=trust_env,
    )
    return Writer(link, settings)._open_unless_async()


def prepare(
    url: Any,
    *,
    name: str | None,
    close: bool,
    replay: bool | Literal["unchecked"] = False,
    content_type: str = "application/json",
    ttl: int | None = None,
    headers: Any = None,
    on_status: Callable[[Status], object] | None = None,
    request_timeout: float = 30.0,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> tuple[Link, Settings]:
    """Checks the arguments of `open_writer`."""
    if name is not None and not HEADER_VALUE.fullmatch(name):
        raise ValueError("`name` must be printable ASCII, without spaces at its ends")
    if type(replay) is not bool and replay != "unchecked":
        raise ValueError('`replay` must be True, False or "unchecked"')
    if replay and not name:
        raise ValueError("`replay` needs a `name`, whose appends are counted")
    if not HEADER_VALUE.fullmatch(content_type):
        raise ValueError('`content_type` must be a type such as "text/plain"')
    if ttl is not None and not (type(ttl) is int and ttl > 0):
        raise ValueError("`ttl` must be a whole number of seconds above 0")
    if not request_timeout > 0:
        raise ValueError("`request_timeout` must be seconds above 0")
    limit = min(request_timeout, _LONGEST_REQUEST_SECONDS)
    link = Link(url, headers, on_status, limit, tls, trust_env)
    return link, Settings(name, replay, content_type, ttl, close)
