"""Requests to one stream, repeated while the server is away. Answers and chats receive a failure of
the core only from here, as an `AnswerError`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple
from urllib.parse import urlencode

from ..._client.failure import Failure, refusal
from ..._client.incarnation import Route, creation_headers, route_of
from ..._client.request import attempt
from ..._client.responses import MISSING as MISSING
from ..._client.responses import Reply, Request
from ..._client.retry import Policy, Retries, retry
from ..errors import AnswerError, answer_error
from ..options import Options

START = "-1"

_PAGE_BYTES = 1 << 20


class Page(NamedTuple):
    """The result of a read. `offset` is the position after it."""

    data: bytes
    offset: str
    closed: bool = False
    up_to_date: bool = True
    incarnation: str | None = None
    cursor: str | None = None
    content_type: str = ""


class Stream:
    """A stream by its URL.

    `retry_for` is the seconds for which a method repeats a request that fails for a temporary
    reason.
    """

    def __init__(self, options: Options, url: str) -> None:
        self.options = options
        self.url = url
        self.retries = 0

    def below(self, path: str) -> Stream:
        """The stream whose name continues this one's."""
        return Stream(self.options, f"{self.url}/{path}")

    def retrying(self) -> Stream:
        """The same stream for an answer whose model runs: all its requests wait for
        `retry_timeout`.
        """
        return Stream(replace(self.options, start_timeout=self.options.retry_timeout), self.url)

    async def request(
        self,
        method: str,
        retry_for: float,
        *,
        headers: Mapping[str, str] | None = None,
        incarnation: str | None = None,
        query: Mapping[str, object] | None = None,
        body: bytes = b"",
        accept: Collection[int] = (),
        result: str | None = None,
        wait: float = 0,
        is_bulk: bool = False,
    ) -> Reply:
        """Sends a request that is safe to repeat. Returns the server's own success, or its status
        of `accept`. `Request` describes the arguments.
        """
        url = f"{self.url}?{urlencode(query)}" if query else self.url
        headers = {
            **(headers or {}),
            **({"stream-incarnation": incarnation} if incarnation else {}),
        }
        wanted = Request(method, url, headers, body, accept, result, wait=wait, is_bulk=is_bulk)
        retries = Retries(Policy(retry_for))
        try:
            return await retry(retries, lambda: attempt(self.options, wanted), self._count_retry)
        except Failure as failure:
            raise self._error(method, failure) from failure.__cause__

    def _count_retry(self, _: Failure) -> None:
        self.retries += 1

    def refusal(self, method: str, reply: Reply) -> AnswerError:
        """The error for a response that the caller cannot use."""
        return self._error(method, refusal(reply))

    def _error(self, method: str, failure: Failure) -> AnswerError:
        return answer_error(failure, f"{method} {self.url}", self.options.why_no_key)

    async def create(
        self, content_type: str, ttl: int | None = None, body: bytes = b""
    ) -> Incarnation | None:
        """Creates the stream. `None` if it exists."""
        headers = creation_headers(content_type, ttl)
        reply = await self.request(
            "PUT", self.options.start_timeout, headers=headers, body=body, accept=(412,)
        )
        # A server that ignores the condition answers 200.
        return self._incarnation(reply, content_type) if reply.status == 201 else None

    async def find(self, retry_for: float) -> Incarnation | None:
        """The stream that has the name now. Unlike a read, this does not delay its expiry."""
        reply = await self.request(
            "HEAD", retry_for, headers={"stream-batch": "true"}, accept=MISSING
        )
        return (
            self._incarnation(reply, reply.headers.get("content-type", ""))
            if reply.is_success
            else None
        )

    async def read(
        self, offset: str, retry_for: float, *, wait: float = 0, cursor: str | None = None
    ) -> Page | None:
        """Reads one page, or waits `wait` seconds for one. `None` if the stream of this offset is
        gone.
        """
        query: dict[str, object] = {"offset": offset, "page-size": _PAGE_BYTES}
        if wait:
            query.update(
                {"live": "long-poll", "timeout": f"{wait:.3f}"},
                **({"cursor": cursor} if cursor else {}),
            )
        reply = await self.request("GET", retry_for, query=query, accept=MISSING, wait=wait)
        if reply.status in MISSING:
            return None
        headers = reply.headers
        return Page(
            data=reply.body,
            offset=headers["stream-next-offset"],
            closed=headers.get("stream-closed") == "true",
            up_to_date="stream-up-to-date" in headers or not reply.body,
            incarnation=_incarnation_of(reply),
            cursor=headers.get("stream-cursor"),
            content_type=headers.get("content-type", ""),
        )

    async def pages(self, offset: str) -> AsyncIterator[Page]:
        """The pages that are stored after an offset. If the stream is gone, none of them is
        `up_to_date`.
        """
        while page := await self.read(offset, self.options.start_timeout):
            yield page
            if page.up_to_date:
                return
            offset = page.offset

    def _incarnation(self, reply: Reply, content_type: str) -> Incarnation:
        route = route_of(self.url, reply.headers.get("stream-batch-name"))
        offset = reply.headers["stream-next-offset"]
        is_closed = reply.headers.get("stream-closed") == "true"
        return Incarnation(self, _incarnation_of(reply), offset, content_type, route, is_closed)


@dataclass(frozen=True)
class Incarnation:
    """One incarnation of a stream. Its writes never change a later stream of the same name."""

    stream: Stream
    id: str | None
    offset: str
    """The end of the stream when it was created or found."""
    content_type: str
    route: Route | None = None
    is_closed: bool = False
    """Whether it was closed when it was found."""

    async def append(self, body: bytes, headers: Mapping[str, str]) -> bool:
        """Sends an append that its headers make safe to repeat. False if it is too late for it."""
        reply = await self.stream.request(
            "POST",
            self.stream.options.start_timeout,
            headers={"content-type": self.content_type, **headers},
            incarnation=self.id,
            body=body,
            accept=(409, 412, *MISSING),
        )
        return reply.is_success

    async def close(self, last: bytes, *, tail: str | None = None) -> bool:
        """Closes the stream with its last data, unless it is closed, replaced or longer than
        `tail`.
        """
        return await self.append(
            last, {"stream-closed": "true", **({"if-match": tail} if tail else {})}
        )

    async def delete(self) -> None:
        """Deletes the stream."""
        retry_for = self.stream.options.start_timeout
        await self.stream.request("DELETE", retry_for, incarnation=self.id, accept=(412, *MISSING))

    async def exists(self, retry_for: float) -> bool:
        """Whether the name still belongs to this incarnation."""
        if not self.id:
            # Other servers do not name their incarnations, but an offset names its stream.
            return await self.stream.read(self.offset, retry_for) is not None
        now = await self.stream.find(retry_for)
        return bool(now and now.id == self.id)


def _incarnation_of(reply: Reply) -> str | None:
    """The id of one incarnation of a stream. Reads have it at the start of their `ETag`."""
    tag = reply.headers.get("etag", "")
    return reply.headers.get("stream-incarnation") or (
        tag.partition('"')[2].partition(":")[0] if ":" in tag else None
    )
