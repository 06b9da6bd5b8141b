"""A writer's way to its stream: the current credentials, and what follows a failed request."""

from __future__ import annotations

import contextvars
import math
import ssl
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from ..._client.batcher import Result
from ..._client.credentials import Credentials, Target, parse_url
from ..._client.failure import Failure, refusal
from ..._client.request import attempt
from ..._client.responses import Reply, Request
from ..._client.retry import ENDLESS, Retries, retry
from .._callbacks import StatusReporter, warn_of_status
from .._errors import StreamError, about_stream, stream_error
from .._types import Status
from .functions import Functions

FRESH_SECONDS = 1.0
"""Time for which shared requests reuse the results of the functions `url` and `headers`."""

CLOSE_ADVICE = (
    "The end of a writer's `with` block closes its stream, unless `open_writer` has `close=False`"
)


def _stream_url(url: Any) -> str:
    """A query may be a credential. Without a parameter it is rather the end of a name, and writers
    of different names would share a stream.
    """
    text = parse_url(url)
    _, mark, query = text.partition("?")
    if mark and "=" not in query:
        raise ValueError("the query of `url` has no `name=value`. In a name, write `?` as `%3F`")
    return text


class Link:
    def __init__(
        self,
        url: Any,
        headers: Any,
        on_status: Callable[[Status], object] | None,
        limit: float,
        tls: ssl.SSLContext | None,
        trust_env: bool,
    ) -> None:
        self._credentials = Credentials(url, headers, tls, trust_env, _stream_url)
        self.target = self._credentials.initial
        """It is replaced when the address or the credentials change."""
        self.limit = limit
        self.policy = ENDLESS
        self.has_doubt = False
        """Whether an attempt that has failed may have been stored, or may still be."""
        self._on_status = on_status
        self._status = StatusReporter(self._report)
        self._context = contextvars.copy_context()
        self.functions = Functions(limit, self._context)
        self._renewed_at = -math.inf

    def forget_threads(self) -> None:
        """The child of a fork has neither the threads nor the running loop of its parent."""
        self._context = self._context.copy()
        self.functions = Functions(self.limit, self._context)

    @property
    def is_fresh(self) -> bool:
        """Whether a shared request may use `target` as it is."""
        return self._credentials.is_fixed or time.monotonic() - self._renewed_at < FRESH_SECONDS

    async def renew(self, seconds: float) -> Target:
        """Calls the functions `url` and `headers`, if there are any."""
        if not self._credentials.is_fixed:
            target = await self._credentials.renew(seconds, self.functions.call)
            if target != self.target:
                self.target = target
            self._renewed_at = time.monotonic()
        return self.target

    async def request(
        self,
        method: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        accept: Collection[int] = (),
    ) -> Reply:
        """Repeats a request until it succeeds, or the server sends a status of `accept`. Raises
        any other refusal as a `Failure`.
        """
        return await self.repeat(lambda target: self.attempt(target, method, headers, body, accept))

    async def attempt(
        self,
        target: Target,
        method: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        accept: Collection[int] = (),
    ) -> Reply:
        """Sends a request once, for `repeat`."""
        url, access = target
        request = Request(
            method, url, headers, body, accept, limit=self.limit, is_endless=True, is_bulk=True
        )
        return await attempt(access, request)

    async def repeat(self, send: Callable[[Target], Awaitable[Reply]]) -> Reply:
        """Calls a function with the current credentials, until it returns or is refused."""

        async def renew_and_send() -> Reply:
            return await send(await self.renew(self.limit))

        try:
            reply = await retry(Retries(self.policy), renew_and_send, self._note_retry)
        except Failure as failure:
            raise _for_writer(failure) from failure.__cause__
        self._status.connected()
        return reply

    def pause_after(self, result: Result) -> float:
        """The seconds before a single request repeats an entry that a batch has not stored."""
        is_final = result.get("code") in self.policy.final_problems
        return 0 if is_final else result.get("retryAfter") or 0

    def error(self, failure: Failure) -> StreamError:
        """The error that the application receives."""
        return stream_error(failure, self.prefix)

    @property
    def prefix(self) -> str:
        # The query may contain a credential.
        return f"Cannot write {self.target.url.partition('?')[0] or 'the stream'}: "

    def _note_retry(self, failure: Failure) -> None:
        self.has_doubt |= failure.code == "unavailable" and not failure.is_rate_limit
        self._status.retrying(failure, self.prefix)

    def _report(self, status: Status) -> None:
        if self._on_status:
            self.functions.tell(self._on_status, status)
        else:
            warn_of_status(status)


def failure_of(reply: Reply) -> Failure:
    """The failure for a response that a writer has accepted, but cannot use."""
    return _for_writer(refusal(reply, is_endless=True))


def _for_writer(failure: Failure) -> Failure:
    failure = about_stream(failure)
    if failure.code == "not_found":
        return failure.restated("deleted")
    code = _code_of(failure.reply) if failure.reply else None
    return failure.restated(code, f"{failure}. {CLOSE_ADVICE}" if code == "closed" else None)


def _code_of(reply: Reply) -> str | None:
    """The meaning of a refusal for a writer, if it differs from that for a reader. Other servers
    send no error codes, so headers decide.
    """
    if reply.status == 403 and "producer-epoch" in reply.headers:
        return "superseded"
    if reply.status == 409 and "stream-closed" in reply.headers:
        return "closed"
    has_forgotten = "producer-expected-seq" in reply.headers or reply.problem == "epoch_not_at_zero"
    if reply.status == 412 or has_forgotten:
        return "replaced"
    return "too_large" if reply.status == 413 else None
