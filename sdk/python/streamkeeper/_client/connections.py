"""Connections to the server, for any number of event loops.

The pool of httpcore scans all its connections for each request, which dominates the work with a few
hundred of them. Here the idle ones are on a stack.
"""

from __future__ import annotations

import asyncio
import functools
import re
import ssl
import time
import urllib.request
from collections.abc import Iterable, Mapping
from typing import Any
from weakref import WeakValueDictionary

import httpcore
import httpx

from .credentials import Access
from .responses import Reply
from .sockets import BlockingSockets, Sockets
from .tasks import spawn

_IDLE_SECONDS = 55.0
"""Below the 60 s of common load balancers. A new connection with TLS costs two round trips."""
_OWN_IDLE_SECONDS = 5.0
"""A reader sends its requests back to back, unless its loop is slow."""
_MAX_IDLE = 128
_MAX_APPENDS = 32
_PLAIN_URL = re.compile(r"(https?://[^/?#]+)((?:/\.?[\w~-][\w.~-]*)+(?:\?[\w.=&-]+)?)", re.ASCII)
"""A URL whose path and query need no normalization, which would cost a sixth of a request."""

_pools: WeakValueDictionary[object, SharedPool] = WeakValueDictionary()
"""A pool exists while a request uses it, or its task waits to close idle connections."""


class Connection:
    """One connection, which the first request opens."""

    _KINDS: Any = (
        Sockets,
        httpcore.AsyncHTTPConnection,
        httpcore.AsyncHTTPProxy,
        httpcore.AsyncSOCKSProxy,
    )

    def __init__(self, access: Access, url: str) -> None:
        new_sockets, direct, by_proxy, by_socks = self._KINDS
        target, host = split_url(url)
        self.sockets: Sockets | BlockingSockets = new_sockets()
        shared = {"ssl_context": tls_for(access, target), "network_backend": self.sockets}
        if access.trust_env and (proxy := _proxy_for(target.scheme.decode(), host)):
            kind = by_socks if proxy.url.scheme.startswith("socks") else by_proxy
            self._http = kind(str(proxy.url), proxy_auth=proxy.raw_auth, **shared)
        else:
            self._http = direct(target.origin, **shared)

    async def start(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes, seconds: float
    ) -> Reply:
        """Sends a request, and reads the head of its response. `seconds` limits each wait for the
        network.
        """
        target, host = split_url(url)
        fields = fields_for(host, headers)
        if body or method in ("POST", "PUT"):
            fields["content-length"] = str(len(body))
        limits = {"timeout": {"connect": seconds, "read": seconds, "write": seconds}}
        request = httpcore.Request(
            method, target, headers=list(fields.items()), content=body, extensions=limits
        )
        self.sockets.limit_reads(None)
        response = await self._send(request)
        return reply_of(response.status, response.headers, response.extensions["network_stream"])

    async def read(self, seconds: float) -> bytes | None:
        """The next piece of the body, or `None` at its end."""
        self.sockets.limit_reads(seconds)
        return await self._next_piece()

    async def _send(self, request: httpcore.Request) -> Any:
        self._response = await self._http.handle_async_request(request)
        self._pieces = aiter(self._response.stream)
        return self._response

    async def _next_piece(self) -> bytes | None:
        piece: bytes | None = await anext(self._pieces, None)
        if piece is None:
            await self._response.aclose()
        return piece


class BlockingConnection(Connection):
    """A connection whose coroutines block instead of suspending, and so need no event loop."""

    _KINDS = (BlockingSockets, httpcore.HTTPConnection, httpcore.HTTPProxy, httpcore.SOCKSProxy)

    async def _send(self, request: httpcore.Request) -> Any:
        self._response = self._http.handle_request(request)
        self._pieces = iter(self._response.stream)
        return self._response

    async def _next_piece(self) -> bytes | None:
        piece = next(self._pieces, None)
        if piece is None:
            self._response.close()
        return piece


class Pool:
    """The idle connections to one server.

    Their age is that of the wall clock, because the monotonic one may stop in a frozen function.
    """

    def __init__(self, idle_seconds: float) -> None:
        self._idle_seconds = idle_seconds
        self._idle: list[tuple[Connection, float]] = []

    def take(self) -> Connection | None:
        """Removes the connection that was used last."""
        while self._idle:
            connection, until = self._idle.pop()
            if connection.sockets.is_open and time.time() < until:
                return connection
            connection.sockets.close()
        return None

    def put(self, connection: Connection) -> None:
        """Keeps a connection for the next request."""
        self._idle.append((connection, time.time() + self._idle_seconds))
        if len(self._idle) > _MAX_IDLE:
            self._idle.pop(0)[0].sockets.close()

    def clear(self) -> None:
        """Closes the idle connections."""
        while self._idle:
            self._idle.pop()[0].sockets.close()


class SharedPool(Pool):
    """A pool that needs no cleanup: its connections are closed within a minute."""

    def __init__(self) -> None:
        super().__init__(_IDLE_SECONDS)
        self.appends = asyncio.Semaphore(_MAX_APPENDS)
        """Limits concurrent appends: under load they get larger, and other requests stay
        quick.
        """
        self._closer: asyncio.Task[None] | None = None

    def put(self, connection: Connection) -> None:
        super().put(connection)
        if self._closer is None:
            self._closer = spawn(self._close_unused())
            self._closer.add_done_callback(self._close_all)

    async def _close_unused(self) -> None:
        pause = _IDLE_SECONDS
        while True:
            await asyncio.sleep(pause)
            while self._idle and self._idle[0][1] <= time.time():
                self._idle.pop(0)[0].sockets.close()
            if not self._idle:
                return
            pause = min(self._idle[0][1] - time.time(), _IDLE_SECONDS)

    def _close_all(self, _: object) -> None:
        """Also runs when `asyncio.run` ends, which cancels all tasks."""
        self._closer = None
        self.clear()


def pool(access: Access, url: str) -> SharedPool:
    """The connections of the running event loop to the server of a URL."""
    key = (asyncio.get_running_loop(), origin_of(url), access.trust_env, access.tls)
    found = _pools.get(key)
    if found is None:
        found = _pools[key] = SharedPool()
    return found


class Connections:
    """The source of an exchange's connections: the pools that an event loop shares."""

    kind = Connection

    def pool(self, access: Access, url: str) -> Pool:
        return pool(access, url)


class OwnConnections(Connections):
    """The connections of one loop of a reader, which closes them at its end."""

    def __init__(self, kind: type[Connection]) -> None:
        self.kind = kind
        self._pools: dict[str, Pool] = {}

    def pool(self, access: Access, url: str) -> Pool:
        return self._pools.setdefault(origin_of(url), Pool(_OWN_IDLE_SECONDS))

    def close(self) -> None:
        for idle in self._pools.values():
            idle.clear()


@functools.lru_cache(maxsize=64)
def split_url(url: str) -> tuple[httpcore.URL, str]:
    """The parts of a URL, and its header `Host`."""
    if plain := _PLAIN_URL.fullmatch(url):
        root, host = split_url(plain[1])
        return httpcore.URL(
            scheme=root.scheme, host=root.host, port=root.port, target=plain[2]
        ), host
    parts = httpx.URL(url)
    target = httpcore.URL(
        scheme=parts.raw_scheme, host=parts.raw_host, port=parts.port, target=parts.raw_path
    )
    return target, parts.netloc.decode()


def fields_for(host: str, headers: Mapping[str, str]) -> dict[str, str]:
    """The headers of a request, apart from those that frame its body."""
    return {"host": host, "user-agent": "streamkeeper", **headers}


def tls_for(access: Access, target: httpcore.URL) -> ssl.SSLContext | None:
    return (access.tls or _default_tls()) if target.scheme == b"https" else None


def reply_of(status: int, fields: Iterable[tuple[bytes, bytes]], socket: Any) -> Reply:
    """The head of a response that has arrived on one of the sockets of `sockets`."""
    headers = {name.decode().lower(): value.decode("latin-1") for name, value in fields}
    reply = Reply(status, headers)
    # A proxy has a connection of its own, so the server would name another port than ours.
    if (port := headers.get("stream-peer-port")) and (own := socket.get_extra_info("sockname")):
        reply.is_direct = port == str(own[1])
    return reply


def origin_of(url: str) -> str:
    target, host = split_url(url)
    return f"{target.scheme.decode()}://{host}"


def _proxy_for(scheme: str, host: str) -> httpx.Proxy | None:
    proxies = urllib.request.getproxies()
    url = proxies.get(scheme) or proxies.get("all")
    if not url or urllib.request.proxy_bypass(host):
        return None
    return httpx.Proxy(url if "://" in url else f"http://{url}")


@functools.cache
def _default_tls() -> ssl.SSLContext:
    # Loading the certificates takes tens of milliseconds. `SSL_CERT_FILE` names other ones.
    return httpx.create_ssl_context()
