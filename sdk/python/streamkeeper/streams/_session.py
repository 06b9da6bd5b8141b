"""The steps of a reader's requests. They do no I/O."""

from __future__ import annotations

import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import Generic, TypeVar

import httpcore
import httpx

from .._client.credentials import Target
from .._client.events import EventParser
from .._client.failure import TOO_LONG, Failure, refusal
from .._client.responses import Reply, Request
from .._client.retry import ENDLESS, Retries
from ._callbacks import StatusReporter
from ._errors import QUERY_ADVICE, Detour, about_stream, stream_error
from ._reader import Plan, Reader, Verdict
from ._types import Status

Item = TypeVar("Item")

_SHORT_SECONDS = 0.25
"""A live read that ends sooner, and without data, has not waited, as during a shutdown."""

_PREFIX_ADVICE = "For many streams, use a prefix"

_MALFORMED = (ValueError, LookupError, TypeError, AttributeError, RecursionError)


class Session(Generic[Item]):
    """One loop. For each request, call `prepare`, `begin`, `take` for each piece of its events, and
    always `end`.
    """

    def __init__(
        self,
        reader: Reader[Item],
        idle_seconds: float,
        on_status: Callable[[Status], None],
    ) -> None:
        self.reader = reader
        self._idle_seconds = idle_seconds
        self._status = StatusReporter(on_status)
        self._trust_env = False
        self._retries = Retries(ENDLESS)
        self._name = "the stream"
        """The URL without its query, which may contain a credential."""
        self._reset()

    def _reset(self) -> None:
        self._plan: Plan | None = None
        self._is_success = False
        self._parser = EventParser()
        self._began = time.monotonic()
        self._began_at_offset = self.reader.offset

    def prepare(self, target: Target) -> Request:
        """Returns the next request."""
        url = httpx.URL(target.url)
        self._trust_env = target.access.trust_env
        self._name = target.url.partition("?")[0]
        self._plan = plan = self.reader.prepare(url.params, self._idle_seconds)
        self._began = time.monotonic()
        # On a fast network, compression only slows a replay.
        own = {"accept-encoding": target.access.headers.get("accept-encoding", "identity")}
        if plan.accept:
            own["accept"] = plan.accept
        try:
            # The second parse checks the length of the whole.
            whole = str(httpx.URL(str(url.copy_with(params=plan.query))))
        except httpx.InvalidURL as cause:
            raise Failure("refused", f"{TOO_LONG}. {_PREFIX_ADVICE}") from cause
        limit = self._idle_seconds
        return Request("GET", whole, own, limit=limit, is_live=plan.has_events, is_endless=True)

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
            raise refusal(reply, is_endless=True)
        self._is_success = True
        if self._plan.has_events and reply.status == 200:
            self.reader.begin_events(reply.headers)
            return []
        news = _news(self.reader.take_page, reply.headers, reply.body)
        self._status.connected()
        return news

    def take(self, piece: bytes) -> Iterator[Item]:
        self._status.connected()
        for event in self._parser.push(piece):
            yield from _news(self.reader.take_event, event)
            if self.reader.is_finished:
                return

    def end(self, response: Reply | None, cause: Failure | Detour | None) -> float:
        """Returns the pause before the next request. Raises a final error."""
        verdict = Verdict(self._explain(cause) if isinstance(cause, Failure) else cause)
        if self._plan:
            verdict = self.reader.end(verdict.failure, bool(response), self.is_inside_event)
        pause = self._pause_after(verdict, bool(response and self._plan and self._plan.is_live))
        self._reset()
        return 0 if self.reader.is_finished else pause

    def _pause_after(self, verdict: Verdict, is_live: bool) -> float:
        failure = verdict.failure if isinstance(verdict.failure, Failure) else None
        is_long = time.monotonic() - self._began >= _SHORT_SECONDS
        has_waited = is_live and is_long and not (failure and failure.reply)
        has_advanced = self._is_success and self.reader.offset != self._began_at_offset
        if has_advanced or has_waited:
            self._retries.reset()
        if not failure:
            self._retries.note_authorized()
            is_futile = is_live and not (verdict.failure or has_advanced or has_waited)
            return self._retries.back_off() if is_futile else 0
        prefix = f"Cannot read {self._name}: "
        pause = self._retries.after(
            failure.restated("unavailable") if verdict.may_retry else failure
        )
        if pause is None:
            raise stream_error(failure, prefix)
        self._status.retrying(failure, prefix)
        return pause

    def _explain(self, failure: Failure) -> Failure:
        """Adds what only a reader knows about a failure."""
        if failure.reply and _lacks_query(failure.reply):
            message = f"the response is a page or a listing that was not requested. {QUERY_ADVICE}"
            return failure.restated("refused", message)
        if failure.status in (414, 431):
            return failure.restated(message=f"{failure}. {_PREFIX_ADVICE}")
        causes = (httpcore.ConnectError, httpcore.ConnectTimeout)
        is_unreachable = isinstance(failure.__cause__, causes)
        if is_unreachable and not self._trust_env and urllib.request.getproxies():
            advice = "To use the proxy of the environment, pass `trust_env=True`"
            return failure.restated(message=f"{failure}. {advice}")
        return about_stream(failure)


def _lacks_query(reply: Reply) -> bool:
    """Whether a response that has failed is a page or a listing in place of events. That is the
    server's answer to a request without its query, so no retry helps.
    """
    headers = reply.headers
    return reply.is_success and ("stream-next-offset" in headers or "stream-extensions" in headers)


def _news(take: Callable[..., Item | None], *parts: object) -> list[Item]:
    try:
        item = take(*parts)
    except _MALFORMED as cause:
        raise Failure("unavailable", f"the response is malformed: {cause!r}") from cause
    return [] if item is None else [item]
