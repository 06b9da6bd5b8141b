"""Finds streams by the server's listing, which needs the grant `list`."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Mapping, NamedTuple
from urllib.parse import unquote, urlencode, urlsplit

from ..._client.connections import NETWORK_ERRORS, Reply, send
from ..._client.errors import AnswerError
from ..._client.options import Options
from ..._client.stream import Stream

_DEFAULT_BASE_PATH = "/v1/stream"
_NOT_OFFERED = (400, 401, 403, 404, 405)
"""Responses to a key without the grant, or of a gateway without the route."""
_OF_A_STREAM = ("stream_not_found", "insufficient_scope", "unauthenticated")
"""Error codes of a server that takes a URL for that of a stream."""
_PROBE = {"limit": "0"}
"""A listing of no streams. Only a base path refuses the limit, even without a key."""
_PAUSE_SECONDS = 0.1


class Prefix(NamedTuple):
    """All names below a stream."""

    root: Stream
    """The base path, which is the route that takes a prefix."""
    text: str
    is_same_server: bool
    """Whether the base path is known to lead to the server that stores these names."""


class _Route(NamedTuple):
    """How the server has read the URL of a probe. Servers before 0.1.12 do not say."""

    server: str
    base_path: str
    name: str


async def names_below(root: Stream, prefix: str) -> list[str] | None:
    """The names with a prefix, without that prefix. `None` if the key may not list them."""
    names: list[str] = []
    query = {"prefix": prefix, "limit": "1000"}
    while True:
        reply = await _get(root, query)
        if not reply.is_success and reply.status not in _NOT_OFFERED:
            raise root.refusal("GET", reply)
        streams = reply.member("streams")
        if not reply.is_success or not isinstance(streams, list):
            return None
        found = (stream["name"] for stream in streams)
        names += (name[len(prefix) :] for name in found if name.startswith(prefix))
        if not isinstance(after := reply.member("next"), str):
            return names
        query["after"] = after


async def prefix_of(parent: Stream, longest: str) -> Prefix:
    """Finds the server's base path in the URL of a stream.

    The configured URL does not show the base path: it may end with a folder, and a proxy may send
    a folder to another server. `longest` is the longest URL that may be the base path.
    """
    guess = _guess_base_path(parent.options.url)
    is_default = longest == guess and guess.endswith(_DEFAULT_BASE_PATH)
    found = None if is_default else await _find_base_path(parent.options, longest, guess)
    url, is_same_server = found or (guess, False)
    text = unquote(f"{parent.url}/"[len(url) + 1 :])
    return Prefix(Stream(parent.options, f"{url}/"), text, is_same_server)


def _guess_base_path(base: str) -> str:
    start = f"{base}/".find(f"{_DEFAULT_BASE_PATH}/")
    return base if start < 0 else base[: start + len(_DEFAULT_BASE_PATH)]


async def _find_base_path(options: Options, longest: str, guess: str) -> tuple[str, bool] | None:
    """The base path, and whether it leads to the same server as `longest`.

    Tries the longest URL first, as servers and proxies do. A URL that is shorter than the guess may
    belong to another application, so it receives the key only if the server has named it.
    """
    url = longest
    reply = await _get(Stream(options, f"{url}/"), _PROBE)
    first = _route_of(reply)
    while (code := reply.member("code")) != "invalid_limit":
        if (len(url) <= len(guess) and code not in _OF_A_STREAM) or not urlsplit(url).path:
            return None
        named = _named_base_path(url, reply)
        url = named or url.rpartition("/")[0]
        if len(url) >= len(guess):
            reply = await _get(Stream(options, f"{url}/"), _PROBE)
            continue
        sender = options if named else replace(options, headers={})
        try:
            # Only once, because the other application may be down.
            reply = await send(sender, "GET", f"{url}/?{urlencode(_PROBE)}", {}, b"", 0)
        except NETWORK_ERRORS:
            return None
    last = _route_of(reply)
    if not first or not last:
        return url, False
    return url, first.server == last.server and first.name == f"{longest}/"[len(url) :]


def _route_of(reply: Reply) -> _Route | None:
    words = reply.headers.get("stream-route", "").split(" ")
    return _Route(*words) if len(words) == 3 else None


def _named_base_path(folder: str, reply: Reply) -> str | None:
    """The base path that the server names, unless a gateway has changed the path."""
    route = _route_of(reply)
    if not route or route.name == "/":
        return None
    is_unchanged = urlsplit(f"{folder}/").path == route.base_path + route.name[1:]
    return f"{folder}/".removesuffix(route.name) if is_unchanged else None


async def _get(root: Stream, query: Mapping[str, str]) -> Reply:
    """Returns any response but a temporary failure.

    `Stream.request` accepts only responses about one stream, so this repeats by itself.
    """
    deadline = None
    while True:
        try:
            reply = await send(root.options, "GET", f"{root.url}?{urlencode(query)}", {}, b"", 0)
            if reply.is_success or (error := root.refusal("GET", reply)).code != "unavailable":
                return reply
        except NETWORK_ERRORS as cause:
            error = AnswerError("unavailable", f"GET {root.url}: no response ({cause!r})")
        # The time begins with the first failure, so a slow first attempt is repeated too.
        deadline = deadline or time.monotonic() + root.options.start_timeout
        if time.monotonic() >= deadline:
            raise error
        await asyncio.sleep(_PAUSE_SECONDS)
