"""Connections to the server, for any number of event loops.

httpx's pool scans all its connections for each request, which dominates the work with a few hundred of them.
Here each connection has its own transport, and the idle ones are on a stack.
"""

from __future__ import annotations

import asyncio
import functools
import ssl

import httpx

_IDLE_SECONDS = 5.0
_MAX_IDLE = 128
_MAX_APPENDS = 32

_pools: dict[tuple[asyncio.AbstractEventLoop, str], Pool] = {}


def pool(url: str) -> Pool:
    """The connections of the running event loop to one server."""
    key = (asyncio.get_running_loop(), url)
    if key not in _pools:
        for other in list(_pools):
            if other[0].is_closed():
                _pools.pop(other, None)
        _pools[key] = Pool()
    return _pools[key]


@functools.lru_cache(maxsize=None)
def _tls() -> ssl.SSLContext:
    # Loading the certificates takes tens of milliseconds. `SSL_CERT_FILE` names other ones.
    return httpx.create_ssl_context()


class Pool:
    """Opens a connection whenever none is idle. Needs no cleanup: idle connections are closed soon."""

    def __init__(self) -> None:
        self.appends = asyncio.Semaphore(_MAX_APPENDS)
        """Limits concurrent appends: under load they get larger, and `keep` and `stop` stay quick."""
        self._idle: list[httpx.AsyncHTTPTransport] = []
        self._is_used = False
        self._closer: asyncio.Task[None] | None = None

    async def send(self, request: httpx.Request) -> httpx.Response:
        """Sends a request once, and reads the whole response."""
        limits = httpx.Limits(max_connections=1, keepalive_expiry=_IDLE_SECONDS)
        transport = self._idle.pop() if self._idle else httpx.AsyncHTTPTransport(verify=_tls(), limits=limits)
        try:
            response = await transport.handle_async_request(request)
            await response.aread()
        except BaseException:
            await transport.aclose()
            raise
        if len(self._idle) < _MAX_IDLE:
            self._idle.append(transport)
            self._is_used = True
            if self._closer is None:
                self._closer = asyncio.create_task(self._close_when_unused())
        else:
            await transport.aclose()
        return response

    async def _close_when_unused(self) -> None:
        try:
            while self._is_used:
                self._is_used = False
                await asyncio.sleep(_IDLE_SECONDS)
        finally:
            # Also runs when `asyncio.run` ends, which cancels this task.
            while self._idle:
                await self._idle.pop().aclose()
            self._closer = None
