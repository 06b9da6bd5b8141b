"""The requests of a worker. Each is sent once: a hidden retry would leave the start of a lease
unknown, or let one stream delay the others.
"""

from __future__ import annotations

import json
import re
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from typing import Any, NamedTuple
from urllib.parse import quote

import httpx

from ..._client.credentials import Access, Credentials, parse_url
from ..._client.failure import Failure
from ..._client.request import attempt
from ..._client.responses import LIMIT_SECONDS, Reply, Request
from .._errors import Detour, StreamError, about_stream
from .._functions import follow
from .._one import OneStream
from .._types import Batch, Status
from .unfinished import Item
from .values import Subscription

_SUBSCRIPTION_URL = re.compile(r"([^?#]+?)/__ds/subscriptions/[^/?#]+")
_JSON = {"content-type": "application/json"}

_KEPT_WAKES = "1000"
"""Workers need only the newest wake."""

_NO_SUBSCRIPTIONS = (
    "404 the server offers no subscriptions here. A key with a tenant cannot use them, so give the "
    "worker a key without a tenant. Otherwise check the URL"
)
"""The server answers a tenant as it answers a wrong path, and no retry cures either."""


class Claimed(NamedTuple):
    wake_id: str
    generation: int
    token: str
    lease_seconds: float
    items: list[Item]


def refusal_of(failure: Failure) -> object:
    """The protocol's code for a failed request, such as `FENCED`."""
    described = failure.own_reply.member("error") if failure.own_reply else None
    return described.get("code") if isinstance(described, dict) else None


class SubscriptionClient:
    def __init__(self, url: str, headers: Any, tls: ssl.SSLContext | None, trust_env: bool) -> None:
        self._credentials = Credentials(parse_url(url), headers, tls, trust_env)
        found = _SUBSCRIPTION_URL.fullmatch(self._credentials.initial.url)
        if not found:
            raise ValueError("`url` must end with /__ds/subscriptions/ID, and have no query")
        self._url = found[0]
        self._base = found[1]
        self._headers = headers

    async def create(self, subscription: Subscription) -> None:
        await self._ensure_wake_stream(self._url_of(subscription.wake_stream))
        lease = subscription.lease
        members = {
            "type": "pull-wake",
            "pattern": subscription.pattern,
            "streams": list(subscription.streams),
            "wake_stream": subscription.wake_stream,
            "lease_ttl_ms": None if lease is None else round(1000 * lease),
        }
        body = {name: value for name, value in members.items() if value is not None}
        await self._send("PUT", self._url, _JSON, body, "id")

    async def _ensure_wake_stream(self, url: str) -> None:
        """It looks first, because a worker may lack the grant `create`."""
        try:
            found = await self._send("GET", f"{url}?offset=now")
        except Failure as failure:
            if failure.code != "not_found":
                raise
            headers = {**_JSON, "stream-retention-max-messages": _KEPT_WAKES}
            await self._send("PUT", url, headers, accept=(409,))
            found = await self._send("GET", f"{url}?offset=now")
        if not found.headers.get("content-type", "").startswith("application/json"):
            raise Failure("refused", f"the wake stream {url} must be a JSON stream")

    async def wakes(self, on_status: Callable[[Status], None]) -> AsyncGenerator[None, None]:
        """Yields at once, and then after each wake. It ends only with an error."""
        name = (await self._send("GET", f"{self._url}?limit=1", result="id")).member("wake_stream")
        if not isinstance(name, str):
            raise Failure("refused", f"{self._url} delivers by webhook, so it has no workers")
        access = self._credentials.initial.access
        follower = follow(
            self._url_of(name),
            offset="now",
            headers=self._headers,
            on_status=on_status,
            tls=access.tls,
            trust_env=access.trust_env,
        )
        try:
            async with aclosing(follower.__aiter__()) as batches:
                async for _ in batches:
                    yield
        except StreamError as cause:
            if cause.code not in ("trimmed", "replaced"):
                raise
            # The next claim finds the work of all lost wakes.
            raise Failure("unavailable", str(cause)) from cause
        raise Failure("closed", f"the wake stream {self._url_of(name)} was closed")

    async def claim(self, worker: str) -> Claimed | None:
        """`None` if there is no work, or another worker has it. A wake announces further work."""
        try:
            reply = await self._send(
                "POST", f"{self._url}/claim", _JSON, {"worker": worker}, "token"
            )
        except Failure as failure:
            if refusal_of(failure) in ("NO_PENDING_WORK", "ALREADY_CLAIMED"):
                return None
            raise
        claimed = json.loads(reply.body)
        items = [
            Item(stream["path"], stream["acked_offset"], stream["tail_offset"])
            for stream in claimed["streams"]
            if stream["has_pending"]
        ]
        seconds = claimed["lease_ttl_ms"] / 1000
        return Claimed(claimed["wake_id"], claimed["generation"], claimed["token"], seconds, items)

    async def acknowledge(self, claimed: Claimed, offsets: dict[str, str], is_done: bool) -> bool:
        """Returns whether another wake follows."""
        body = {
            "wake_id": claimed.wake_id,
            "generation": claimed.generation,
            "acks": [{"stream": stream, "offset": offset} for stream, offset in offsets.items()],
            "done": is_done,
        }
        headers = {**_JSON, "authorization": f"Bearer {claimed.token}"}
        reply = await self._send("POST", f"{self._url}/ack", headers, body, "ok")
        return reply.member("next_wake") is True

    async def read(self, name: str, reader: OneStream) -> Batch | None:
        """Reads the next page of a stream. `None` if it contains no news."""
        url = self._url_of(name)
        offset = reader.offset
        # Text that begins inside a character takes further requests.
        while reader.offset == offset:
            plan = reader.prepare(httpx.QueryParams(), 0)
            if plan.is_live:
                break
            try:
                reply = await self._send("GET", f"{url}?{plan.query}")
                if batch := reader.take_page(reply.headers, reply.body):
                    return batch
            except (Failure, Detour) as error:
                failure = reader.end(error, has_response=True, is_inside_event=False).failure
                if isinstance(failure, Failure):
                    raise failure from error.__cause__
            except (ValueError, RecursionError) as cause:
                # The response shows that the server is there, so the other streams are still read.
                message = f"GET {url}: the response is malformed"
                raise Failure("unavailable", message, Reply(200, {})) from cause
        return None

    def _url_of(self, name: str) -> str:
        return f"{self._base}/{quote(name)}"

    async def _send(
        self,
        method: str,
        url: str,
        headers: Mapping[str, str] | None = None,
        body: object = None,
        result: str | None = None,
        accept: tuple[int, ...] = (),
    ) -> Reply:
        data = b"" if body is None else json.dumps(body).encode()
        request = Request(method, url, headers or {}, data, accept, result, is_endless=True)
        try:
            return await attempt(await self._access(), request)
        except Failure as failure:
            plain_url = url.partition("?")[0]
            known = self._explain(failure, plain_url)
            raise known.restated(message=f"{method} {plain_url}: {known}") from failure.__cause__

    async def _access(self) -> Access:
        if self._credentials.is_fixed:
            return self._credentials.initial.access
        return (await self._credentials.renew(LIMIT_SECONDS)).access

    def _explain(self, failure: Failure, url: str) -> Failure:
        """Adds what only a worker knows about a failure."""
        problem = failure.own_reply.problem if failure.own_reply else None
        if problem == "not_found" and url == self._url:
            return failure.restated("refused", _NO_SUBSCRIPTIONS)
        if problem == "subscription_not_found":
            return failure.restated("not_found")
        return about_stream(failure)
