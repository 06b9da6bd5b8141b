"""The public functions, which check their arguments."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from .._client.credentials import Credentials
from ._callbacks import bound
from ._follower import Follower, Settings
from ._many import ManyStreams
from ._one import OneStream
from ._types import Batch, Status, Updates

_IDLE_SECONDS = 45.0
"""Three keep-alive comments of the server."""

_LONGEST_IDLE_SECONDS = 1e6
"""Twice this time still fits into the timeout of a socket."""


def follow(
    url: str | Callable[[], str | Awaitable[str]],
    *,
    offset: str | None = None,
    headers: Mapping[str, str]
    | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]]
    | None = None,
    on_status: Callable[[Status], object] | None = None,
    wait_for_stream: bool = False,
    idle_timeout: float = _IDLE_SECONDS,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Follower[Batch]:
    """Delivers the data of a stream once and in order: first what is stored, then each new append.

    The loop ends when the stream is closed. It raises a `StreamError` if the server itself refuses
    the read. It retries every other failure without a limit, after a pause of up to 4 s plus the
    response's `Retry-After`.

    A slow loop slows the download. If a proxy buffers server-sent events, the reader long-polls. It
    does the same for text from servers other than Streamkeeper, whose events change line endings.

    Args:
        url: The stream's URL. It may contain `where` and `fold`, and may be signed. A function is
            called before each request; if it raises an exception, the reader reports that and
            tries again. With `async for`, all functions may be `async`. They see the context
            variables of this call.
        offset: Where to begin: the `offset` of a batch, `"-1"` for the beginning, `"now"`,
            `"now-50"` for the last 50 messages, or a time such as `"@2026-11-27T12:00:00Z"`. The
            default is the URL's `offset`, or else `"-1"`.
        headers: The headers of each request, or a function as for `url`. History arrives
            uncompressed. On a slow network, add `Accept-Encoding: gzip`. A redirect passes them to
            no other origin.
        on_status: Called when the reader has connected, and whenever it fails for a new reason. A
            routine change of connections is not reported. By default, failures are warnings of the
            logger `streamkeeper`.
        wait_for_stream: Waits for a stream that does not exist yet, and meanwhile reports
            `not_found` to `on_status`. The offsets `"now"` and `"now-N"` then mean its beginning.
            A deletion still ends the loop.
        idle_timeout: Seconds without a byte after which a connection is replaced. It should exceed
            the server's `--sse-keep-alive`.
        tls: The settings for HTTPS, such as your own authority or a client certificate.
        trust_env: Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.

    Raises:
        ValueError: At once, if an argument is invalid. A wrong type causes a `TypeError`.
    """
    start = _offset(offset)
    settings = _settings(url, headers, on_status, idle_timeout, tls, trust_env)
    return Follower(lambda: OneStream(start, wait_for_stream), settings)


def follow_many(
    url: str | Callable[[], str | Awaitable[str]],
    *,
    prefix: str | None = None,
    streams: Iterable[str] | None = None,
    offset: str | None = None,
    headers: Mapping[str, str]
    | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]]
    | None = None,
    on_status: Callable[[Status], object] | None = None,
    idle_timeout: float = _IDLE_SECONDS,
    tls: ssl.SSLContext | None = None,
    trust_env: bool = False,
) -> Follower[Updates]:
    """Like `follow`, for many streams on one connection. Without `prefix` and `streams`, it follows
    all streams.

    The loop ends when all `streams` are closed, and never with a `prefix`. The deletion of a stream
    is an update, not an error. Behind a proxy that buffers, updates arrive only when the server
    ends a connection, by default once a minute.

    Args:
        url: The base URL of a Streamkeeper server, such as `http://localhost:4437/v1/stream`.
        prefix: Follows the streams whose names begin with this text, including later ones.
        streams: Follows the streams with these names. They need not exist yet.
    """
    if isinstance(streams, str):
        raise TypeError("`streams` must be a list of names")
    names = None if streams is None else list(streams)
    start = _offset(offset)
    settings = _settings(url, headers, on_status, idle_timeout, tls, trust_env)
    return Follower(lambda: ManyStreams(start, prefix, names), settings)


def _offset(offset: object) -> str:
    if offset is None or isinstance(offset, str):
        return offset or ""
    raise TypeError('`offset` must be a string, such as "-1"')


def _settings(
    url: Any,
    headers: Any,
    on_status: Callable[[Status], object] | None,
    idle_timeout: float,
    tls: ssl.SSLContext | None,
    trust_env: bool,
) -> Settings:
    """Refuses the mistakes that no retry can correct."""
    credentials = Credentials(bound(url), bound(headers), tls, trust_env)
    if not idle_timeout > 0:
        raise ValueError("`idle_timeout` must be seconds above 0")
    return Settings(credentials, bound(on_status), min(idle_timeout, _LONGEST_IDLE_SECONDS))
