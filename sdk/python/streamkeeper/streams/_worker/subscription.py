"""The requests of a worker. Each is sent once: a hidden retry would leave the start of a lease
unknown.
"""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple

import httpx

from ..._client.credentials import Access
from ..._client.failure import Failure
from ..._client.request import attempt
from ..._client.responses import LIMIT_SECONDS, Reply, Request
from .._errors import Detour, about_stream
from .._one import OneStream
from .._types import Batch
from .causes import shortened
from .names import url_of
from .step import Grant
from .values import Settings, Subscription

Caller = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Calls the application's function `headers`."""

_SUBSCRIPTION_URL = re.compile(r"([^?#]+?)/__ds/subscriptions/[^/?#]+")
_JSON = {"content-type": "application/json"}

_MAX_NAME_BYTES = 239
"""The server's limit for a worker's id, without the random digits."""

_NO_SUBSCRIPTIONS = (
    "404 the server offers no subscriptions here. A key with a tenant cannot use them, so give the "
    "worker a key without a tenant. Otherwise check the URL"
)
"""The server answers a tenant as it answers a wrong path, and no retry cures either."""

_NO_HOLDS = "the server is too old for this worker. Upgrade it"

_UNKNOWN_MEMBER = re.compile(r'there is no member "from"|\b(begun|pause_ms)\b')
"""The words of such a server for a creation or a result. They change only the message."""

_START_ADVICE = 'In Python, give the `Subscription` `start="-1"` or `start="now"`'


class Answer(NamedTuple):
    lease: float
    held: set[int]
    granted: list[Grant]
    is_idle: bool


class Page(NamedTuple):
    batch: Batch | None
    offset: str
    """The offset after the page, also if that contains nothing to deliver."""


def unpack(grant: Grant) -> Page | None:
    """The page that a grant carries, if that is usable without a request."""
    if not (page := grant.page):
        return None
    reader = OneStream(grant.offset, waits_for_stream=False)
    try:
        headers = {
            "content-type": page["content_type"],
            "stream-next-offset": page["next_offset"],
            "stream-up-to-date": "true" if page["up_to_date"] else "false",
            "stream-closed": "true" if page["closed"] else "false",
        }
        return Page(reader.take_page(headers, page["body"].encode()), reader.offset)
    except Exception:
        # `read` looks back for the beginning of a character, and describes any other problem.
        return None


def base_of(url: str) -> str:
    """The base URL of a subscription's streams."""
    found = _SUBSCRIPTION_URL.fullmatch(url)
    if not found:
        raise ValueError("`url` must end with /__ds/subscriptions/ID, and have no query")
    return found[1]


class SubscriptionClient:
    def __init__(self, settings: Settings, call: Caller) -> None:
        self._credentials = settings.credentials
        self._call = call
        self._url = self._credentials.initial.url
        self._base = base_of(self._url)
        self._page_size = settings.page_size
        self._members = _without_none(
            worker=f"{shortened(settings.name, _MAX_NAME_BYTES)}.{secrets.token_hex(8)}",
            page_size=settings.page_size,
            lease_ms=_milliseconds(settings.lease),
            retry_pause_ms=_milliseconds(settings.retry_pause),
            exclusive=settings.exclusive or None,
        )

    async def create(self, subscription: Subscription) -> None:
        body = _without_none(
            type="pull-wake",
            pattern=subscription.pattern,
            streams=list(subscription.streams),
            lease_ttl_ms=_milliseconds(subscription.lease),
        )
        body["from"] = subscription.start or "empty"
        await self._send(Request("PUT", self._url, _JSON, _encode(body), result="id"))

    async def work(self, members: Mapping[str, Any], seconds: float) -> Answer | None:
        """`None` if the server has ended the request without an answer. The caller limits the time
        to `seconds`.
        """
        url = f"{self._url}/work"
        body = _encode({**self._members, **members})
        reply = await self._send(Request("POST", url, _JSON, body, result="held", wait=seconds))
        if reply.status == 204:
            return None
        with _parsing(f"POST {url}"):
            answer = json.loads(reply.body)
            granted = [_parse_grant(grant) for grant in answer["granted"]]
            is_idle = answer.get("idle") is True
            return Answer(answer["lease_ms"] / 1000, set(answer["held"]), granted, is_idle)

    async def read(self, grant: Grant) -> Page:
        """Reads the page at the offset of a grant."""
        url = url_of(self._base, grant.stream)
        reader = OneStream(grant.offset, waits_for_stream=False)
        query = httpx.QueryParams({"page-size": self._page_size, "whole-lines": "true"})
        # Text that begins inside a character takes further requests.
        while True:
            plan = reader.prepare(query, 0)
            is_page = plan.query["offset"] == grant.offset
            asked = plan.query if is_page else plan.query.remove("page-size").remove("whole-lines")
            try:
                reply = await self._send(Request("GET", f"{url}?{asked}"))
                with _parsing(f"GET {url}"):
                    batch = reader.take_page(reply.headers, reply.body)
                if is_page:
                    return Page(batch, reader.offset)
            except (Failure, Detour) as error:
                failure = reader.end(error, has_response=True, is_inside_event=False).failure
                if isinstance(failure, Failure):
                    raise failure from error.__cause__

    async def _send(self, request: Request) -> Reply:
        try:
            return await attempt(await self._access(), request._replace(is_endless=True))
        except Failure as failure:
            url = request.url.partition("?")[0]
            known = self._explain(failure, url)
            raise known.restated(message=f"{request.method} {url}: {known}") from failure.__cause__

    async def _access(self) -> Access:
        if self._credentials.is_fixed:
            return self._credentials.initial.access
        return (await self._credentials.renew(LIMIT_SECONDS, self._call)).access

    def _explain(self, failure: Failure, url: str) -> Failure:
        """Adds what only a worker knows about a failure."""
        reply = failure.own_reply
        if not reply or not url.startswith(self._url):
            return about_stream(failure)
        if reply.problem == "not_found":
            return failure.restated("refused", _NO_SUBSCRIPTIONS)
        if reply.problem == "subscription_not_found":
            return failure.restated("not_found")
        if reply.problem == "from_required":
            return failure.restated(message=f"{str(failure).rstrip('.')}. {_START_ADVICE}")
        if reply.problem == "reserved_name" or (
            reply.status == 400 and _UNKNOWN_MEMBER.search(str(failure))
        ):
            return failure.restated("refused", f"{reply.status} {_NO_HOLDS}")
        return failure


@contextmanager
def _parsing(request: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, LookupError, TypeError, RecursionError) as cause:
        raise Failure("unavailable", f"{request}: the response is malformed") from cause


def _parse_grant(grant: Mapping[str, Any]) -> Grant:
    return Grant(
        grant["fence"],
        grant["stream"],
        grant["offset"],
        grant.get("attempt", 1),
        grant.get("producer", ""),
        grant.get("batch"),
        grant.get("removed"),
        grant.get("others", 0),
    )


def _encode(body: Mapping[str, Any]) -> bytes:
    return json.dumps(body, separators=(",", ":")).encode()


def _without_none(**members: Any) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def _milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else max(round(1000 * seconds), 1)
