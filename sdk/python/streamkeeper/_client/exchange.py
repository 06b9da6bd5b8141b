"""The one way to a stream server. An exchange sends a request, follows its redirects, and returns
only a response that has passed the rule of `responses`.
"""

from __future__ import annotations

import math
import zlib
from typing import Any

import httpcore
import httpx

from .connections import Connection, Connections, origin_of
from .credentials import Access
from .events import has_events
from .failure import Failure, foreign_response, no_response
from .responses import Reply, Request, is_from_server

NETWORK_ERRORS = (
    OSError,
    httpcore.NetworkError,
    httpcore.ProtocolError,
    httpcore.ProxyError,
    httpcore.TimeoutException,
)
"""Failures after which a request may be repeated. `ssl.SSLError` is an `OSError`."""

_MAX_REDIRECTS = 5
_MAX_ERROR_BYTES = 1 << 16
"""The part that is read of a body without data. A proxy's page may be endless."""
_GZIP_OR_DEFLATE = 32 + zlib.MAX_WBITS

_SHARED = Connections()


class Exchange:
    """One request. Always call `close` at its end."""

    def __init__(self, access: Access, connections: Connections = _SHARED) -> None:
        self.head: Reply | None = None
        """The response, whoever has sent it, once its head has arrived."""
        self._access = access
        self._connections = connections
        self._connection: Connection | None = None
        """Set until the response has ended."""
        self._idle_seconds = 0.0
        self._limit = 0.0
        self._decompressor: Any = None

    async def send(self, request: Request, first_byte_seconds: float | None = None) -> Reply:
        """Returns the server's own response, or raises a `Failure`. The body of a live read is
        left for `read`.
        """
        self._idle_seconds = request.limit + request.wait
        url = request.url
        for _ in range(1 + _MAX_REDIRECTS):
            self._limit = first_byte_seconds or self._idle_seconds
            reply = await self._start(request, url)
            await self._read_body(request, reply)
            if not (target := _redirect_of(url, reply)):
                break
            url = target
        if not is_from_server(request, reply):
            raise foreign_response(reply)
        return reply

    async def _start(self, request: Request, url: str) -> Reply:
        # The credential is only for the configured server.
        is_home = url == request.url or origin_of(url) == origin_of(request.url)
        fields = [*(self._access.headers.items() if is_home else ()), *request.headers.items()]
        headers = {name.lower(): value for name, value in fields}
        self.head = None
        self._pool = self._connections.pool(self._access, url)
        reused = self._pool.take()
        connection = None
        try:
            connection = self._connection = reused or self._connections.kind(self._access, url)
            self.head = await connection.start(
                request.method, url, headers, request.body, self._limit
            )
        except NETWORK_ERRORS as error:
            if reused:
                # The others have been idle for even longer.
                self._pool.clear()
            raise no_response(error, is_stale=bool(reused)) from error
        finally:
            # `close` may have come before there was a socket.
            if connection and not self._connection:
                connection.sockets.close()
        self.head.is_direct &= is_home
        self._decompressor = _decompressor_for(self.head)
        return self.head

    async def _read_body(self, request: Request, reply: Reply) -> None:
        if reply.status == 200 and request.is_live and has_events(reply.headers):
            return
        has_data = reply.is_success and (request.result or "stream-next-offset" in reply.headers)
        room = math.inf if has_data else _MAX_ERROR_BYTES
        pieces = []
        while room > 0 and (piece := await self.read()) is not None:
            pieces.append(piece)
            room -= len(piece)
        self.close()
        reply.body = b"".join(pieces)

    def expect_within(self, seconds: float) -> None:
        """Shortens the limit for the next piece of the body."""
        self._limit = min(self._limit, seconds)

    async def read(self) -> bytes | None:
        """The next piece of the body, or `None` at its end. Raises a `Failure`."""
        if not self._connection:
            return None
        try:
            piece = await self._connection.read(self._limit)
        except NETWORK_ERRORS as error:
            raise no_response(error) from error
        self._limit = self._idle_seconds
        if piece is None:
            if self._connection:
                self._pool.put(self._connection)
            self._connection = None
        elif self._decompressor:
            try:
                piece = self._decompressor.decompress(piece)
            except zlib.error as error:
                message = f"the body does not match its Content-Encoding ({error})"
                raise Failure("unavailable", message) from error
        return piece

    def close(self) -> None:
        """Drops the rest of the response. A `read` that waits ends."""
        if self._connection:
            self._connection.sockets.close()
            self._connection = None


def _decompressor_for(reply: Reply) -> Any:
    encoding = reply.headers.get("content-encoding", "identity").lower()
    if encoding in ("gzip", "deflate"):
        return zlib.decompressobj(_GZIP_OR_DEFLATE)
    if encoding != "identity" and reply.is_success:
        raise Failure("unavailable", f"the response has the encoding {encoding!r}. Use gzip")
    return None


def _redirect_of(url: str, reply: Reply) -> str | None:
    """The target of a redirect that asks for the same request at another place."""
    if reply.status not in (307, 308):
        return None
    try:
        location = httpx.URL(url).join(reply.headers["location"])
    except (KeyError, ValueError, httpx.InvalidURL):
        return None
    return str(location) if location.scheme in ("http", "https") else None
