"""The requests that store one message once. They need no queue, and share only connections."""

from __future__ import annotations

import math
import time
from typing import NamedTuple

from ..._client.credentials import Target
from ..._client.failure import Failure
from ..._client.incarnation import creation_headers
from ..._client.responses import Reply
from .claim import FORGOTTEN, Claimant, Settings, epoch_of
from .link import Link, failure_of

_TRUSTED_SECONDS = 60.0
"""Time for which a server is known to apply keys. An older one may take its place."""

_MAX_SERVERS = 1000

_NO_KEYS = (
    "the server would ignore `key`, so nothing was sent. Upgrade it, or all nodes of its cluster. "
    "A proxy must pass on the header Stream-Extensions"
)

_checked_at: dict[str, float] = {}
"""The servers that apply keys. The times are those of the wall clock, because the monotonic one may
stop in a frozen function.
"""


class Appended(NamedTuple):
    """The result of `append`."""

    is_new: bool
    """False if the stream already had the `key`. That includes this call's own first attempt, if it
    was stored but its response was lost. So work that must happen belongs in a worker, and not
    behind `if is_new`. Without a key, it is always true.
    """

    offset: str
    """An offset after the message. For a repeat, it is the present end of the stream."""


async def store_as_producer(link: Link, settings: Settings, body: bytes) -> Appended:
    """Appends as a new temporary producer."""
    claim = await Claimant(link, settings).claim()
    headers = {
        "content-type": settings.content_type,
        "producer-id": claim.id,
        "producer-epoch": str(claim.epoch),
        "producer-seq": "0",
    }
    if claim.incarnation_id:
        headers["stream-incarnation"] = claim.incarnation_id
    link.has_doubt = False
    while not (reply := await link.request("POST", headers, body, accept=(403,))).is_success:
        failure = failure_of(reply)
        if failure.code != "superseded":
            raise failure
        # The stream has forgotten producers, and would not recognize a repetition in a new epoch.
        if link.has_doubt:
            raise failure.restated(message=FORGOTTEN)
        headers["producer-epoch"] = str(epoch_of(reply) + 1)
    return Appended(True, reply.headers.get("stream-next-offset", claim.offset))


async def store_with_key(link: Link, settings: Settings, body: bytes, key: str) -> Appended:
    """Appends with `Idempotency-Key`. A creation cannot have that header, and so has no data."""
    headers = {"content-type": settings.content_type, "idempotency-key": key}
    creation = creation_headers(settings.content_type, settings.ttl)

    async def send(target: Target) -> Reply:
        await _check_server(link, target, creation)
        try:
            reply = await link.attempt(target, "POST", headers, body, accept=(404,))
            if reply.is_success:
                return reply
            await link.attempt(target, "PUT", creation, accept=(409, 412))
            return await link.attempt(target, "POST", headers, body)
        except Failure:
            # The server that returns after an outage may be another release.
            _checked_at.pop(_server_of(target.url), None)
            raise

    reply = await link.repeat(send)
    is_new = reply.headers.get("idempotent-replayed") != "true"
    return Appended(is_new, reply.headers.get("stream-next-offset", "-1"))


async def _check_server(link: Link, target: Target, creation: dict[str, str]) -> None:
    """Raises a `Failure` unless the server applies keys."""
    server = _server_of(target.url)
    if abs(time.time() - _checked_at.get(server, -math.inf)) < _TRUSTED_SECONDS:
        return
    reply = await _ask_for_extensions(link, target, creation)
    extensions = reply.headers.get("stream-extensions", "").split(",")
    if "idempotency-key" not in map(str.strip, extensions):
        raise Failure("refused", _NO_KEYS)
    if len(_checked_at) >= _MAX_SERVERS:
        _checked_at.clear()
    _checked_at[server] = time.time()


async def _ask_for_extensions(link: Link, target: Target, creation: dict[str, str]) -> Reply:
    """OPTIONS needs no grant and no stream, but some proxies answer it themselves."""
    try:
        return await link.attempt(target, "OPTIONS", {})
    except Failure as failure:
        if not failure.is_foreign:
            raise
        await link.attempt(target, "PUT", creation, accept=(403, 409, 412))
        reply = await link.attempt(target, "HEAD", {}, accept=(403, 404))
        if not reply.is_success:
            raise
        return reply


def _server_of(url: str) -> str:
    """A proxy may lead the paths of one origin to several servers. Without the usual base path,
    only the stream itself is certain.
    """
    base, mount, _ = url.partition("?")[0].partition("/v1/stream/")
    return base + mount
