"""Requests to one stream, repeated while the server is away."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import Collection, Mapping
from urllib.parse import urlencode

import httpx

from ._connections import pool
from ._errors import AnswerError, ErrorCode
from ._events import CONTENT_TYPE, Ending, Splitter, detect, is_event_stream, last_event
from ._options import Options

MISSING = (404, 410)
"""Statuses for a stream that is deleted, or whose name belongs to a newer one."""

START = "-1"

_PAGE_BYTES = 1 << 20
_ATTEMPT_SECONDS = 10.0
_MAX_REDIRECTS = 5


@dataclass(frozen=True)
class Page:
    """The result of a read."""

    data: bytes
    offset: str
    closed: bool = False
    up_to_date: bool = True
    incarnation: str | None = None
    cursor: str | None = None
    content_type: str = ""


class Stream:
    """A stream by its URL.

    Each method has a `patience`: the seconds for which it repeats a request that fails for a temporary reason.
    """

    def __init__(self, options: Options, url: str) -> None:
        self.options = options
        self.url = url
        self.retries = 0

    async def request(
        self,
        method: str,
        patience: float,
        *,
        headers: Mapping[str, str] | None = None,
        incarnation: str | None = None,
        query: Mapping[str, object] | None = None,
        body: bytes = b"",
        accept: Collection[int] = (),
        wait: float = 0,
    ) -> httpx.Response:
        """Sends a request that is safe to repeat. Returns a success or a status of `accept`; raises for others."""
        url = f"{self.url}?{urlencode(query)}" if query else self.url
        headers = {**(headers or {}), **({"stream-incarnation": incarnation} if incarnation else {})}
        deadline = None
        pause = 0.05
        while True:
            outcome: httpx.Response | httpx.TransportError
            try:
                outcome = await self._send(method, url, headers, body, _ATTEMPT_SECONDS + wait)
            except httpx.TransportError as error:
                outcome = error
            else:
                if outcome.is_success or outcome.status_code in accept:
                    return outcome
                if not _is_temporary(outcome.status_code):
                    raise self.refusal(method, outcome)
            deadline = deadline or time.monotonic() + patience
            if time.monotonic() >= deadline:
                if isinstance(outcome, httpx.Response):
                    raise self.refusal(method, outcome)
                cause = f"{type(outcome).__name__}: {outcome}".rstrip(": ")
                message = f"{method} {self.url}: Streamkeeper does not answer ({cause}). Start it, or check STREAM_URL"
                raise AnswerError("unavailable", message) from outcome
            self.retries += 1
            await asyncio.sleep(min(pause, deadline - time.monotonic()))
            pause = min(2 * pause, 1.0)

    async def _send(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes, timeout: float
    ) -> httpx.Response:
        first = target = httpx.URL(url)
        extensions = {"timeout": {"connect": timeout, "read": timeout, "write": timeout}}
        for _ in range(_MAX_REDIRECTS):
            # The credential is only for the configured server.
            own = self.options.headers if (target.scheme, target.netloc) == (first.scheme, first.netloc) else {}
            request = httpx.Request(method, target, headers={**own, **headers}, content=body, extensions=extensions)
            response = await pool(self.options.url).send(request)
            if response.status_code not in (307, 308) or "location" not in response.headers:
                break
            target = target.join(response.headers["location"])
        return response

    def refusal(self, method: str, response: httpx.Response) -> AnswerError:
        """The error for a response that the caller cannot use."""
        status = response.status_code
        detail = problem(response, "detail") or response.reason_phrase
        code: ErrorCode = "unavailable" if _is_temporary(status) else "refused"
        if status == 401:
            code, detail = "unauthorized", f"{detail}. Set STREAM_AUTH, or the option auth, to a valid key"
        elif status == 403:
            code = "forbidden"
        elif problem(response, "code") == "invalid_stream_name":
            code = "invalid_name"
        return AnswerError(code, f"{method} {self.url}: {status} {detail:.500}", status)

    async def read(self, offset: str, patience: float, *, wait: float = 0, cursor: str | None = None) -> Page | None:
        """Reads one page, or waits `wait` seconds for one. `None` if the stream of this offset is gone."""
        query: dict[str, object] = {"offset": offset, "page-size": _PAGE_BYTES}
        if wait:
            query.update({"live": "long-poll", "timeout": f"{wait:.3f}"}, **({"cursor": cursor} if cursor else {}))
        response = await self.request("GET", patience, query=query, accept=MISSING, wait=wait)
        if response.status_code in MISSING:
            # Any other 404 comes from a wrong URL.
            if response.status_code == 404 and problem(response, "code") != "stream_not_found":
                raise self.refusal("GET", response)
            return None
        headers = response.headers
        return Page(
            data=response.content,
            offset=self.next_offset("GET", response),
            closed=headers.get("stream-closed") == "true",
            up_to_date="stream-up-to-date" in headers or not response.content,
            incarnation=incarnation_of(response),
            cursor=headers.get("stream-cursor"),
            content_type=headers.get("content-type", ""),
        )

    def next_offset(self, method: str, response: httpx.Response) -> str:
        """The offset after a response. Another program at this URL sends none."""
        if "stream-next-offset" not in response.headers:
            message = f"{method} {self.url}: the response is not one of Streamkeeper. Check STREAM_URL"
            raise AnswerError("refused", message, response.status_code)
        return response.headers["stream-next-offset"]

    async def first_page(self) -> Page | None:
        """The beginning of an answer; `None` if there is none."""
        page = await self.read(START, self.options.start_timeout)
        if page and not is_event_stream(page.content_type):
            raise AnswerError("not_event_stream", f"{self.url} is not an answer: its type is {page.content_type}")
        return page

    async def end(self, ending: Ending, first: Page) -> bool:
        """Ends the answer that begins with this page. Returns whether it was still running."""
        format = self.options.format or detect(Splitter().feed(first.data))
        return not first.closed and await self.close(last_event(ending, format), first.incarnation)

    async def close(self, event: bytes, incarnation: str | None, *, tail: str | None = None) -> bool:
        """Closes the stream with a last event, unless it is closed, replaced or longer than `tail`."""
        headers = {"content-type": CONTENT_TYPE, "stream-closed": "true", **({"if-match": tail} if tail else {})}
        response = await self.request(
            "POST",
            self.options.start_timeout,
            headers=headers,
            incarnation=incarnation,
            body=event,
            accept=(409, 412, *MISSING),
        )
        return response.is_success

    async def delete(self, incarnation: str | None) -> None:
        """Deletes this life of the stream."""
        await self.request("DELETE", self.options.start_timeout, incarnation=incarnation, accept=(412, *MISSING))


def incarnation_of(response: httpx.Response) -> str | None:
    """The id of one life of a stream. Reads have it at the start of their `ETag`."""
    known: str | None = response.headers.get("stream-incarnation")
    tag: str = response.headers.get("etag", "")
    return known or (tag.partition('"')[2].partition(":")[0] if ":" in tag else None)


def problem(response: httpx.Response, member: str) -> str | None:
    """A member of an error response."""
    try:
        return str(response.json()[member])
    except (ValueError, LookupError, TypeError):
        return None


def _is_temporary(status: int) -> bool:
    return status in (408, 429) or (status >= 500 and status not in (501, 507))
