"""The steps of a reader's requests. They do no I/O."""

from __future__ import annotations

import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any, Generic, TypeVar

import httpcore
import httpx

from .._client.events import EventParser
from .._client.exchange import NETWORK_ERRORS, NotFromServer
from .._client.responses import Reply, Request
from ._errors import TOO_LONG, Detour, StreamError, error_of, error_of_unexpected
from ._reader import Plan, Reader, Verdict
from ._retries import Retries
from ._types import Status

Item = TypeVar("Item")

FAILURES = (StreamError, Detour, *NETWORK_ERRORS)
"""The failures of a request. Others, such as a job's time limit, end the loop."""

_MALFORMED = (ValueError, LookupError, TypeError, AttributeError, RecursionError)


def parse_url(url: Any) -> httpx.URL:
    try:
        parsed = httpx.URL(url)
    except httpx.InvalidURL as error:
        raise ValueError(f"`url` is invalid: {error}") from None
    has_address = parsed.host and (parsed.port or 0) < 1 << 16
    if parsed.scheme not in ("http", "https") or not has_address or parsed.userinfo:
        raise ValueError("`url` must be an HTTP or HTTPS URL without a user name or password")
    # The fragment is never sent, so different names would reach the same stream.
    if "#" in str(url):
        raise ValueError("`url` must have no fragment. In a name, write `#` as `%23`")
    return parsed


def parse_headers(headers: Any) -> dict[str, str]:
    """The names of the result are in lower case."""
    parsed = {name: value.strip() for name, value in httpx.Headers(headers).items()}
    for name, value in parsed.items():
        # The error of httpcore would quote the credential.
        if not (name + value).isprintable() or not (name + value).isascii():
            raise ValueError(f"the header {name!r} must be printable ASCII, without a line break")
    return parsed


def failed_function(cause: Exception) -> StreamError:
    return StreamError("unavailable", f"the function `url` or `headers` has failed: {cause!r}")


class Session(Generic[Item]):
    """One loop. For each request, call `prepare`, `begin`, `take` for each piece of its events, and
    always `end`.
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
        self._is_success = False
        self._parser = EventParser()
        self._began = time.monotonic()
        self._began_at_offset = self.reader.offset

    def prepare(self, url: Any, headers: Any) -> tuple[Request, dict[str, str]]:
        """Returns the next request, and the application's headers."""
        try:
            target = parse_url(url)
            fields = parse_headers(headers)
        except _MALFORMED as cause:
            raise failed_function(cause) from cause
        self._name = str(target.copy_with(query=None, fragment=None))
        self._plan = plan = self.reader.prepare(target.params, self._idle_seconds)
        self._began = time.monotonic()
        # On a fast network, compression only slows a replay.
        own = {"accept-encoding": fields.get("accept-encoding", "identity")}
        if plan.accept:
            own["accept"] = plan.accept
        try:
            # The second parse checks the length of the whole.
            whole = str(httpx.URL(str(target.copy_with(params=plan.query))))
        except httpx.InvalidURL as cause:
            raise StreamError("refused", TOO_LONG) from cause
        limit = self._idle_seconds
        request = Request("GET", whole, own, limit=limit, is_live=plan.has_events, is_endless=True)
        return request, fields

    @property
    def first_byte_seconds(self) -> float:
        assert self._plan
        return self._plan.first_byte_seconds

    @property
    def is_inside_event(self) -> bool:
        return self._parser.is_inside_event

    def begin(self, reply: Reply) -> list[Item]:
        """Takes a page, or the head of events."""
        assert self._plan
        if not reply.is_success:
            raise error_of(reply)
        self._is_success = True
        if self._plan.has_events and reply.status == 200:
            self.reader.begin_events(reply.headers)
            return []
        news = _news(self.reader.take_page, reply.headers, reply.body)
        self._report(None)
        return news

    def take(self, piece: bytes) -> Iterator[Item]:
        self._report(None)
        for event in self._parser.push(piece):
            yield from _news(self.reader.take_event, event)
            if self.reader.is_finished:
                return

    def end(self, response: Reply | None, cause: Exception | None) -> float:
        """Returns the pause before the next request. Raises a final error."""
        failure = cause if cause is None or isinstance(cause, Detour) else self._describe(cause)
        verdict = Verdict(failure)
        if self._plan:
            verdict = self.reader.end(failure, bool(response), self._parser.is_inside_event)
        pause, error = self._retries.after(
            verdict,
            is_live=bool(response and self._plan and self._plan.is_live),
            has_advanced=self._is_success and self.reader.offset != self._began_at_offset,
            seconds=time.monotonic() - self._began,
        )
        self._reset()
        if error:
            self._report(error)
            pause += response.retry_after if response else 0
        return 0 if self.reader.is_finished else pause

    def _describe(self, cause: Exception) -> StreamError:
        prefix = f"Cannot read {self._name}: "
        if isinstance(cause, NotFromServer):
            cause = error_of_unexpected(cause)
        if isinstance(cause, StreamError):
            error = StreamError(cause.code, f"{prefix}{cause}", cause.status, cause.earliest_offset)
            error.__cause__ = cause.__cause__
        else:
            error = StreamError("unavailable", f"{prefix}{cause!r}{self._proxy_advice(cause)}")
            error.__cause__ = cause
        return error

    def _proxy_advice(self, cause: Exception) -> str:
        is_unreachable = isinstance(cause, (httpcore.ConnectError, httpcore.ConnectTimeout))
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
