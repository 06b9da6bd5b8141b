"""Finds streams by the server's listing, which needs the grant `list`."""

from __future__ import annotations

import asyncio
import time
from typing import Mapping
from urllib.parse import unquote, urlencode

from ..._client.connections import NETWORK_ERRORS, Reply, send
from ..._client.errors import AnswerError
from ..._client.stream import Stream

_MOUNT = "/v1/stream"
_NOT_OFFERED = (400, 401, 403, 404, 405)
"""Responses to a key without the grant, or of a gateway without the route."""
_PAUSE_SECONDS = 0.1


async def names_below(parent: Stream) -> list[str] | None:
    """The names below a stream, relative to it. `None` if the key may not list them."""
    root, prefix = prefix_of(parent)
    names: list[str] = []
    query = {"prefix": prefix, "limit": "1000"}
    while True:
        reply = await _get(root, query)
        streams = reply.member("streams")
        if not reply.is_success or not isinstance(streams, list):
            return None
        found = (stream["name"] for stream in streams)
        names += (name[len(prefix) :] for name in found if name.startswith(prefix))
        if not isinstance(after := reply.member("next"), str):
            return names
        query["after"] = after


def prefix_of(parent: Stream) -> tuple[Stream, str]:
    """The route that takes a prefix, and the prefix of all names below a stream.

    The configured URL may end with the first parts of each name.
    """
    base = parent.options.url
    mount = f"{base}/".find(f"{_MOUNT}/")
    url = base if mount < 0 else base[: mount + len(_MOUNT)]
    return Stream(parent.options, f"{url}/"), unquote(f"{parent.url}/"[len(url) + 1 :])


async def _get(root: Stream, query: Mapping[str, str]) -> Reply:
    """`Stream.request` accepts only responses about one stream, so this repeats by itself."""
    deadline = None
    while True:
        try:
            reply = await send(root.options, "GET", f"{root.url}?{urlencode(query)}", {}, b"", 0)
            if reply.is_success or reply.status in _NOT_OFFERED:
                return reply
            error = root.refusal("GET", reply)
        except NETWORK_ERRORS as cause:
            error = AnswerError("unavailable", f"GET {root.url}: no response ({cause!r})")
        # The time begins with the first failure, so a slow first attempt is repeated too.
        deadline = deadline or time.monotonic() + root.options.start_timeout
        if error.code != "unavailable" or time.monotonic() >= deadline:
            raise error
        await asyncio.sleep(_PAUSE_SECONDS)
