"""Connections to the server, for any number of event loops.

The pool of httpcore scans all its connections for each request, which dominates the work with a few
hundred of them. Here the idle ones are on a stack.
"""

from __future__ import annotations

import asyncio
import functools
import json
import re
import ssl
import time
import urllib.request
from email.utils import mktime_tz, parsedate_tz
from typing import Any, AsyncIterable, Mapping, cast
from weakref import WeakValueDictionary

import httpcore
import httpx

from .options import Options
from .sockets import Sockets
from .tasks import spawn

NETWORK_ERRORS = (OSError, httpcore.NetworkError, httpcore.ProtocolError, httpcore.ProxyError)
"""Failures after which a request may be repeated. `ssl.SSLError` is an `OSError`."""

ATTEMPT_SECONDS = 10.0
MAX_REDIRECTS = 5

_IDLE_SECONDS = 55.0
"""Below the 60 s of common load balancers. A new connection with TLS costs two round trips."""
_MAX_IDLE = 128
_MAX_APPENDS = 32
_PLAIN_URL = re.compile(r"(https?://[^/?#]+)((?:/\.?[\w~-][\w.~-]*)+(?:\?[\w.=&-]+)?)", re.ASCII)
"""A URL whose path and query need no normalization, which would cost a sixth of a request."""

_pools: WeakValueDictionary[object, Pool] = WeakValueDictionary()
"""A pool exists while a request uses it, or its task waits to close idle connections."""


class StaleConnection(httpcore.NetworkError):
    """A connection from the pool has failed before a response. The peer may have closed it
    unnoticed, as while a function was frozen. The request may still have been applied.
    """


class Reply:
    """A response. The names of its headers are in lower case."""

    def __init__(self, response: httpcore.Response) -> None:
        self.status = response.status
        self.is_success = 200 <= response.status < 300
        self.headers = {
            name.decode().lower(): value.decode("latin-1") for name, value in response.headers
        }
        self.pieces = cast(AsyncIterable[bytes], response.stream)
        self.body = b""

    def member(self, name: str) -> Any:
        """A member of a JSON body, such as the `code` of an error; `None` if there is none."""
        try:
            return json.loads(self.body)[name]
        except (ValueError, LookupError, TypeError):
            return None

    @property
    def retry_after(self) -> float:
        """The seconds of `Retry-After`, or 0."""
        text = self.headers.get("retry-after", "")
        if text.isdecimal():
            return float(text)
        date = parsedate_tz(text)
        return max(mktime_tz(date) - time.time(), 0) if date else 0


class Connection:
    """One connection, which the first request opens."""

    def __init__(self, options: Options, url: str) -> None:
        target, host = _parse(url)
        self.sockets = Sockets()
        tls = (options.tls or _default_tls()) if target.scheme == b"https" else None
        shared: dict[str, Any] = {"ssl_context": tls, "network_backend": self.sockets}
        self._http: httpcore.AsyncHTTPConnection | httpcore.AsyncConnectionPool
        if options.trust_env and (proxy := _proxy_for(target.scheme.decode(), host)):
            kind = (
                httpcore.AsyncSOCKSProxy
                if proxy.url.scheme.startswith("socks")
                else httpcore.AsyncHTTPProxy
            )
            self._http = kind(str(proxy.url), proxy_auth=proxy.raw_auth, **shared)
        else:
            self._http = httpcore.AsyncHTTPConnection(target.origin, **shared)

    async def start(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes, timeout: float
    ) -> Reply:
        """Sends a request, and reads the head of its response. `timeout` limits each wait for the
        network.
        """
        target, host = _parse(url)
        fields = {"host": host, **headers}
        if method in ("POST", "PUT"):
            fields["content-length"] = str(len(body))
        limits = {"timeout": {"connect": timeout, "read": timeout}}
        request = httpcore.Request(
            method, target, headers=list(fields.items()), content=body, extensions=limits
        )
        self._response = await self._http.handle_async_request(request)
        return Reply(self._response)

    async def finish(self) -> bytes:
        """Reads the body of the response."""
        body = await self._response.aread()
        await self._response.aclose()
        return body


class Pool:
    """Opens a connection whenever none is idle. Needs no cleanup: idle connections are closed
    within a minute.

    Their age is that of the wall clock, because the monotonic one may stop in a frozen function.
    """

    def __init__(self) -> None:
        self.appends = asyncio.Semaphore(_MAX_APPENDS)
        """Limits concurrent appends: under load they get larger, and `keep` and `stop` stay
        quick.
        """
        self._idle: list[tuple[Connection, float]] = []
        self._closer: asyncio.Task[None] | None = None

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
        self._idle.append((connection, time.time() + _IDLE_SECONDS))
        if len(self._idle) > _MAX_IDLE:
            self._idle.pop(0)[0].sockets.close()
        if self._closer is None:
            self._closer = spawn(self._close_unused())
            self._closer.add_done_callback(self._close_all)

    def clear(self) -> None:
        """Closes the idle connections."""
        while self._idle:
            self._idle.pop()[0].sockets.close()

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


def pool(options: Options, url: str) -> Pool:
    """The connections of the running event loop to the server of a URL."""
    key = (asyncio.get_running_loop(), _origin(url), options.trust_env, options.tls)
    found = _pools.get(key)
    if found is None:
        found = _pools[key] = Pool()
    return found


async def send(
    options: Options,
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes,
    wait: float = 0,
) -> Reply:
    """Sends a request once, and reads the whole response. Follows only redirects that keep method
    and body.
    """
    home = _origin(url)
    for _ in range(MAX_REDIRECTS):
        # The credential is only for the configured server.
        own = options.headers if _origin(url) == home else {}
        idle = pool(options, url)
        reused = idle.take()
        connection = reused or Connection(options, url)
        try:
            reply = await connection.start(
                method, url, {**own, **headers}, body, ATTEMPT_SECONDS + wait
            )
            reused = None
            reply.body = await connection.finish()
        except BaseException as error:
            connection.sockets.close()
            if not reused or not isinstance(error, NETWORK_ERRORS):
                raise
            # The others have been idle for even longer.
            idle.clear()
            raise StaleConnection(str(error)) from error
        idle.put(connection)
        if reply.status not in (307, 308) or not (location := _location(url, reply)):
            break
        url = location
    return reply


def _location(url: str, reply: Reply) -> str | None:
    try:
        location = httpx.URL(url).join(reply.headers["location"])
    except (KeyError, ValueError, httpx.InvalidURL):
        return None
    return str(location) if location.scheme in ("http", "https") else None


@functools.lru_cache(maxsize=64)
def _parse(url: str) -> tuple[httpcore.URL, str]:
    """The parts of a URL, and its header `Host`."""
    if plain := _PLAIN_URL.fullmatch(url):
        root, host = _parse(plain[1])
        return httpcore.URL(
            scheme=root.scheme, host=root.host, port=root.port, target=plain[2]
        ), host
    parts = httpx.URL(url)
    target = httpcore.URL(
        scheme=parts.raw_scheme, host=parts.raw_host, port=parts.port, target=parts.raw_path
    )
    return target, parts.netloc.decode()


def _origin(url: str) -> str:
    target, host = _parse(url)
    return f"{target.scheme.decode()}://{host}"


def _proxy_for(scheme: str, host: str) -> httpx.Proxy | None:
    proxies = urllib.request.getproxies()
    url = proxies.get(scheme) or proxies.get("all")
    if not url or urllib.request.proxy_bypass(host):
        return None
    return httpx.Proxy(url if "://" in url else f"http://{url}")


@functools.lru_cache(maxsize=None)
def _default_tls() -> ssl.SSLContext:
    # Loading the certificates takes tens of milliseconds. `SSL_CERT_FILE` names other ones.
    return httpx.create_ssl_context()
