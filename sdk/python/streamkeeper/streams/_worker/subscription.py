"""The requests of a worker. Each is sent once: a hidden retry would leave the start of a lease
unknown, or let one stream delay the others.
"""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote

import httpx

from ..._client.errors import AnswerError
from ..._client.options import Access
from ..._client.request import attempt
from ..._client.responses import Reply, Request
from .._errors import Detour, StreamError, error_of
from .._functions import follow
from .._one import OneStream
from .._session import parse_headers, parse_url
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


def _reply_of(error: StreamError) -> Reply | None:
    return error.__cause__.reply if isinstance(error.__cause__, AnswerError) else None


def refusal_of(error: StreamError) -> object:
    """The protocol's code for a failed request, such as `FENCED`."""
    reply = _reply_of(error)
    described = reply.member("error") if reply else None
    return described.get("code") if isinstance(described, dict) else None


def retry_after_of(error: StreamError) -> float:
    """The seconds that the server has asked a failed request to wait."""
    reply = _reply_of(error)
    return reply.retry_after if reply else 0


class SubscriptionClient:
    def __init__(self, url: str, headers: Any, access: Access) -> None:
        found = _SUBSCRIPTION_URL.fullmatch(str(parse_url(url)))
        if not found:
            raise ValueError("`url` must end with /__ds/subscriptions/ID, and have no query")
        self._url = found[0]
        self._base = found[1]
        self._headers = headers
        self._access = access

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
        except StreamError as error:
            if error.code != "not_found":
                raise
            headers = {**_JSON, "stream-retention-max-messages": _KEPT_WAKES}
            await self._send("PUT", url, headers, accept=(409,))
            found = await self._send("GET", f"{url}?offset=now")
        if not found.headers.get("content-type", "").startswith("application/json"):
            raise StreamError("refused", f"the wake stream {url} must be a JSON stream")

    async def wakes(self, on_status: Callable[[Status], None]) -> AsyncGenerator[None, None]:
        """Yields at once, and then after each wake. It ends only with an error."""
        name = (await self._send("GET", f"{self._url}?limit=1", result="id")).member("wake_stream")
        if not isinstance(name, str):
            raise StreamError("refused", f"{self._url} delivers by webhook, so it has no workers")
        batches = follow(
            self._url_of(name),
            offset="now",
            headers=self._headers,
            on_status=on_status,
            tls=self._access.tls,
            trust_env=self._access.trust_env,
        ).__aiter__()
        try:
            async for _ in batches:
                yield
        except StreamError as cause:
            if cause.code not in ("trimmed", "replaced"):
                raise
            # The next claim finds the work of all lost wakes.
            raise StreamError("unavailable", str(cause)) from cause
        finally:
            await batches.aclose()
        raise StreamError("closed", f"the wake stream {self._url_of(name)} was closed")

    async def claim(self, worker: str) -> Claimed | None:
        """`None` if there is no work, or another worker has it. A wake announces further work."""
        try:
            reply = await self._send(
                "POST", f"{self._url}/claim", _JSON, {"worker": worker}, "token"
            )
        except StreamError as error:
            if refusal_of(error) in ("NO_PENDING_WORK", "ALREADY_CLAIMED"):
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
            except (StreamError, Detour) as error:
                failure = reader.end(error, has_response=True, is_inside_event=False).failure
                if isinstance(failure, StreamError):
                    raise failure from error.__cause__
            except (ValueError, RecursionError) as cause:
                message = f"GET {url}: the response is malformed"
                raise StreamError("unavailable", message, 200) from cause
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
        async def renew() -> tuple[str, Mapping[str, str]]:
            given = self._headers()
            return url, parse_headers(await given if inspect.isawaitable(given) else given)

        data = b"" if body is None else json.dumps(body).encode()
        request = Request(
            method,
            url,
            headers or {},
            data,
            accept=accept,
            result=result,
            is_endless=True,
            renew=renew if callable(self._headers) else None,
        )
        cause = await attempt(self._access, request)
        if not isinstance(cause, AnswerError):
            return cause
        if not cause.reply:
            raise StreamError("unavailable", str(cause)) from cause
        plain_url = url.partition("?")[0]
        refused = error_of(cause.reply)
        if plain_url == self._url and cause.reply.problem == "not_found":
            refused = StreamError("refused", _NO_SUBSCRIPTIONS, refused.status)
        is_missing = cause.reply.problem == "subscription_not_found"
        code = "not_found" if is_missing else refused.code
        message = f"{method} {plain_url}: {refused}"
        raise StreamError(code, message, refused.status, refused.earliest_offset) from cause
