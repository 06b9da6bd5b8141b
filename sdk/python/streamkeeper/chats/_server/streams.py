"""Finds streams by the server's listing, which needs the grant `list`."""

from __future__ import annotations

import asyncio
import time
from typing import Mapping
from urllib.parse import unquote, urlencode

from ..._client.connections import NETWORK_ERRORS, Reply, send
from ..._client.errors import AnswerError
from ..._client.options import Options
from ..._client.stream import Stream

_DEFAULT_BASE_PATH = "/v1/stream"
_NOT_OFFERED = (400, 401, 403, 404, 405)
"""Responses to a key without the grant, or of a gateway without the route."""
_OF_A_STREAM = ("stream_not_found", "insufficient_scope")
"""Error codes of a server that takes a URL for that of a stream."""
_PAUSE_SECONDS = 0.1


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


async def prefix_of(parent: Stream, longest: str) -> tuple[Stream, str]:
    """The server's base path, which takes a prefix, and the prefix of all names below a stream.

    The configured URL does not show the base path: it may end with a folder, and a proxy may send
    a folder to another server. `longest` is the longest URL that may be the base path.
    """
    url = await _find_base_path(parent.options, longest)
    return Stream(parent.options, f"{url}/"), unquote(f"{parent.url}/"[len(url) + 1 :])


def _guess_base_path(base: str) -> str:
    start = f"{base}/".find(f"{_DEFAULT_BASE_PATH}/")
    return base if start < 0 else base[: start + len(_DEFAULT_BASE_PATH)]


async def _find_base_path(options: Options, longest: str) -> str:
    """Tries the longest URL first, as servers and proxies do. If none is a base path, the guess
    applies.
    """
    guess = _guess_base_path(options.url)
    if longest == guess and guess.endswith(_DEFAULT_BASE_PATH):
        return guess
    url = longest
    # An origin contains two slashes.
    while url.count("/") >= 2:
        # Only a base path refuses this limit, and it does so before it checks any grant.
        code = (await _get(Stream(options, f"{url}/"), {"limit": "0"})).member("code")
        if code == "invalid_limit":
            return url
        if len(url) <= len(guess) and code not in _OF_A_STREAM:
            # Shorter URLs may belong to another application, which must not receive the key.
            break
        url = url.rpartition("/")[0]
    return guess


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
