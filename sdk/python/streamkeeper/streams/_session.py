"""The steps of a reader's requests, which the synchronous and the asynchronous loop share."""

from __future__ import annotations

import time
import urllib.request
from typing import Any, Callable, Generic, Iterator, TypeVar

import httpx

from .._client.connections import MAX_REDIRECTS
from .._client.events import EventParser
from ._errors import TOO_LONG, Detour, StreamError, error_of
from ._reader import Form, Plan, Reader, Verdict
from ._retries import Retries, retry_after
from ._types import Status

Item = TypeVar("Item")

FAILURES = (StreamError, Detour, httpx.HTTPError, httpx.InvalidURL, OSError)
"""The failures of a request. Others, such as a job's time limit, end the loop."""

_MALFORMED = (ValueError, LookupError, TypeError, AttributeError, RecursionError)
_MAX_ERROR_BYTES = 1 << 16


def parse_url(url: Any) -> httpx.URL:
    try:
        parsed = httpx.URL(url)
    except httpx.InvalidURL as error:
        raise ValueError(f"`url` is invalid: {error}") from None
    has_address = parsed.host and (parsed.port or 0) < 1 << 16
    if parsed.scheme not in ("http", "https") or not has_address or parsed.userinfo:
        raise ValueError("`url` must be an HTTP or HTTPS URL without a user name or password")
    return parsed


def parse_headers(headers: Any) -> httpx.Headers:
    parsed = httpx.Headers(headers)
    for name, value in parsed.items():
        # The error of httpx would quote the credential.
        if not (name + value.strip()).isprintable():
            raise ValueError(f"the header {name!r} contains a line break or a control character")
        parsed[name] = value.strip()
    return parsed


def failed_function(cause: Exception) -> StreamError:
    return StreamError("unavailable", f"the function `url` or `headers` has failed: {cause!r}")


class Session(Generic[Item]):
    """One loop. For each request, call `prepare`, `redirected`, `begin`, `take` for each piece of
    the body, `finish` at its end, and always `end`.
    """

    def __init__(
        self,
        reader: Reader[Item],
        idle_seconds: float,
        on_status: Callable[[Status], None],
        trust_env: bool,
    ) -> None:
        self.reader = reader
        self._idle_seconds = idle_seconds
        self._on_status = on_status
        self._trust_env = trust_env
        self._retries = Retries()
        self._name = "the stream"
        """The URL without its query, which may contain a credential."""
        self._reported: str | None = None
        """The message of the last reported error, or "" for a connection."""
        self._reset()

    def _reset(self) -> None:
        self._plan: Plan | None = None
        self._response: httpx.Response | None = None
        self._configured: list[str] = []
        """The names of the application's headers."""
        self._redirects = 0
        self._form: Form | None = None
        self._parser = EventParser()
        self._body = bytearray()
        self._has_piece = False
        self._began = time.monotonic()
        self._began_at_offset = self.reader.offset

    def prepare(
        self, client: httpx.Client | httpx.AsyncClient, url: Any, headers: Any
    ) -> httpx.Request:
        try:
            target = parse_url(url)
            fields = parse_headers(headers)
        except _MALFORMED as cause:
            raise failed_function(cause) from cause
        self._name = str(target.copy_with(query=None, fragment=None))
        self._plan = plan = self.reader.prepare(target.params, self._idle_seconds)
        self._began = time.monotonic()
        self._configured = list(fields)
        # On a fast network, compression only slows a replay.
        fields.setdefault("accept-encoding", "identity")
        if plan.accept:
            fields["accept"] = plan.accept
        try:
            target = target.copy_with(params=plan.query)
        except httpx.InvalidURL as cause:
            raise StreamError("refused", TOO_LONG) from cause
        return client.build_request("GET", target, headers=fields, timeout=plan.first_byte_seconds)

    def redirected(self, response: httpx.Response) -> httpx.Request | None:
        """The same request at another place, if the response asks for that. The application's
        headers go to no other origin.
        """
        request = response.next_request
        if (
            not request
            or response.status_code not in (307, 308)
            or self._redirects == MAX_REDIRECTS
        ):
            return None
        self._redirects += 1
        if (request.url.scheme, request.url.netloc) != (response.url.scheme, response.url.netloc):
            for name in self._configured:
                if name != "host":
                    request.headers.pop(name, None)
        return request

    def begin(self, response: httpx.Response) -> None:
        """Takes the head of the response."""
        assert self._plan
        self._response = response
        if response.is_success:
            self._form = self.reader.form_of(response.status_code, response.headers)
        first = self._plan.first_byte_seconds
        # httpcore looks this up at the first read of the body.
        response.request.extensions["timeout"]["read"] = max(first, self._idle_seconds)

    def next_piece_seconds(self) -> float | None:
        """The limit for the next piece of the body, if the caller has to enforce it: httpx has one
        limit for all reads of a body.
        """
        assert self._plan
        first = self._plan.first_byte_seconds
        # The server sends whole events, but a proxy may hold the rest until its buffer is full.
        is_due = not self._has_piece or self._parser.is_inside_event
        return first if is_due and first < self._idle_seconds else None

    def take(self, piece: bytes) -> Iterator[Item]:
        self._has_piece = True
        if self._form != "events":
            self._body += piece
            if not self._form and len(self._body) >= _MAX_ERROR_BYTES:
                yield from self.finish()
            return
        self._report(None)
        for event in self._parser.push(piece):
            yield from _news(self.reader.take_event, event)
            if self.reader.is_finished:
                return

    def finish(self) -> Iterator[Item]:
        assert self._response
        headers = self._response.headers
        if not self._form:
            raise error_of(self._response.status_code, headers, bytes(self._body))
        if self._form == "page":
            news = _news(self.reader.take_page, headers, bytes(self._body))
            self._report(None)
            yield from news

    def end(self, cause: Exception | None) -> float:
        """Returns the pause before the next request. Raises a final error."""
        response = self._response
        failure = cause if cause is None or isinstance(cause, Detour) else self._describe(cause)
        verdict = Verdict(failure)
        if self._plan:
            verdict = self.reader.end(failure, bool(response), self._parser.is_inside_event)
        pause, error = self._retries.after(
            verdict,
            is_live=bool(response and self._plan and self._plan.is_live),
            has_advanced=bool(self._form) and self.reader.offset != self._began_at_offset,
            seconds=time.monotonic() - self._began,
        )
        self._reset()
        if error:
            self._report(error)
            pause += retry_after(response.headers.get("retry-after", "")) if response else 0
        return 0 if self.reader.is_finished else pause

    def _describe(self, cause: Exception) -> StreamError:
        prefix = f"Cannot read {self._name}: "
        if isinstance(cause, StreamError):
            error = StreamError(cause.code, f"{prefix}{cause}", cause.status, cause.earliest_offset)
            error.__cause__ = cause.__cause__
        else:
            error = StreamError("unavailable", f"{prefix}{cause!r}{self._proxy_advice(cause)}")
            error.__cause__ = cause
        return error

    def _proxy_advice(self, cause: Exception) -> str:
        is_unreachable = isinstance(cause, (httpx.ConnectError, httpx.ConnectTimeout))
        if is_unreachable and not self._trust_env and urllib.request.getproxies():
            return ". To use the proxy of the environment, pass `trust_env=True`"
        return ""

    def _report(self, error: StreamError | None) -> None:
        """Reports a change of the status."""
        message = str(error) if error else ""
        if message != self._reported:
            self._reported = message
            self._on_status(Status(error is None, error))


def _news(take: Callable[..., Item | None], *parts: object) -> list[Item]:
    try:
        item = take(*parts)
    except _MALFORMED as cause:
        raise StreamError("unavailable", f"the response is malformed: {cause!r}") from cause
    return [] if item is None else [item]
