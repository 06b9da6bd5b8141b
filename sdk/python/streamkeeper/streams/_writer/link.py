"""A writer's way to its stream: the current credentials, and what follows a failed request."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import math
import ssl
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from ..._client.errors import AnswerError
from ..._client.exchange import NotFromServer
from ..._client.options import Access
from ..._client.request import attempt
from ..._client.responses import Reply, Request
from ..._client.tasks import logger, run_in_pool, spawn
from .._errors import StreamError, StreamErrorCode, error_of
from .._reader import Verdict
from .._retries import Retries
from .._session import parse_headers, parse_url
from .._types import Status

FRESH_SECONDS = 1.0
"""Time for which shared requests reuse the results of the functions `url` and `headers`."""

_POLL_SECONDS = 0.1
"""Time after which a writer notices that the application's event loop has stopped."""

_AMBIGUOUS = (400, 409, 412)
"""Statuses that other servers of the protocol send in plain text, but so may a proxy."""


def _stream_url(url: Any) -> str:
    """A query may be a credential. Without a parameter it is rather the end of a name, and writers
    of different names would share a stream.
    """
    text = str(parse_url(url))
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
        self.url = "the stream" if callable(url) else _stream_url(url)
        self.access = Access({} if callable(headers) else parse_headers(headers), tls, trust_env)
        """It is replaced when the address or the credentials change."""
        self.limit = limit
        self.has_error_codes = False
        """Whether the server is known to be Streamkeeper, whose refusals all have an error code."""
        self.has_doubt = False
        """Whether an attempt that has failed may have been stored, or may still be."""
        self.caller_loop: asyncio.AbstractEventLoop | None = None
        """The loop of `async with`, to which the application's async functions belong."""
        self._url_function = url if callable(url) else None
        self._headers_function = headers if callable(headers) else None
        self._is_fixed = not (callable(url) or callable(headers))
        self._on_status = on_status
        self._context = contextvars.copy_context()
        self._renewed_at = -math.inf
        self._reported: str | None = None

    @property
    def is_fresh(self) -> bool:
        """Whether a shared request may use `url` and `access` as they are."""
        return self._is_fixed or time.monotonic() - self._renewed_at < FRESH_SECONDS

    async def renew(self) -> tuple[str, Mapping[str, str]]:
        """Calls the functions `url` and `headers`."""
        url = self.url
        headers = self.access.headers
        if self._url_function:
            url = _stream_url(await self._call(self._url_function))
        if self._headers_function:
            headers = parse_headers(await self._call(self._headers_function))
        if url != self.url or headers != self.access.headers:
            self.url = url
            self.access = Access(headers, self.access.tls, self.access.trust_env)
        self._renewed_at = time.monotonic()
        return url, headers

    async def request(
        self,
        method: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        accept: Collection[int] = (),
    ) -> Reply:
        """Repeats a request until it succeeds, or the server sends a status of `accept`. Raises
        any other refusal.
        """
        renew = None if self._is_fixed else self.renew
        wanted = Request(
            method,
            self.url,
            headers,
            body,
            limit=self.limit,
            renew=renew,
            is_endless=True,
            is_bulk=True,
        )
        retries = Retries()
        while isinstance(outcome := await attempt(self.access, wanted), AnswerError):
            cause = outcome.__cause__
            reply = cause.reply if isinstance(cause, NotFromServer) else outcome.reply
            error = self._explain(outcome)
            if reply and error.code != "unavailable" and reply.status in accept:
                outcome = reply
                break
            self.has_doubt |= error.code == "unavailable" and error.status != 429
            pause, reason = retries.after(
                Verdict(error), is_live=False, has_advanced=False, seconds=0
            )
            if reason:
                self._report(reason)
            await asyncio.sleep(pause + (reply.retry_after if reply else 0))
        self._report(None)
        return outcome

    def refusal(self, reply: Reply) -> StreamError:
        error = error_of(reply)
        code = _code_of(reply) or ("deleted" if error.code == "not_found" else error.code)
        return self.error(code, str(error), reply.status)

    def error(self, code: StreamErrorCode, detail: str, status: int | None = None) -> StreamError:
        # The query may contain a credential.
        return StreamError(code, f"Cannot write {self.url.partition('?')[0]}: {detail}", status)

    def _explain(self, failure: AnswerError) -> StreamError:
        reply = failure.reply
        if reply and not self._is_from_proxy(reply):
            return self.refusal(reply)
        cause = failure.__cause__
        if isinstance(cause, NotFromServer):
            detail = str(cause)
        else:
            detail = repr(cause) if cause else f"{failure.status} from a proxy"
        error = self.error("unavailable", detail, failure.status)
        error.__cause__ = cause
        return error

    def _is_from_proxy(self, reply: Reply) -> bool:
        if reply.status not in _AMBIGUOUS:
            return False
        content_type = reply.headers.get("content-type", "")
        if reply.problem and content_type.startswith("application/problem+json"):
            return False
        return self.has_error_codes or content_type.startswith("text/html")

    async def _call(self, function: Callable[[], Any]) -> Any:
        """A function that blocks must not stop the other writers."""
        result = await run_in_pool("credentials", lambda: self._context.copy().run(function))
        return await self._in_caller_loop(result) if inspect.isawaitable(result) else result

    async def _in_caller_loop(self, work: Awaitable[Any]) -> Any:
        async def run() -> Any:
            return await work

        loop = self.caller_loop
        if not (loop and loop.is_running()):
            return await work
        done = asyncio.wrap_future(self._context.run(asyncio.run_coroutine_threadsafe, run(), loop))
        try:
            # A loop that stops tells nobody, and may never finish the function.
            while not done.done() and loop.is_running():
                await asyncio.wait([done], timeout=_POLL_SECONDS)
        finally:
            if loop.is_running():
                done.cancel()
        # The end of `asyncio.run` cancels the function, but must not cancel the writer.
        if done.cancelled() or not done.done():
            raise RuntimeError("its event loop has ended")
        return done.result()

    def _report(self, error: StreamError | None) -> None:
        """Reports a change of the status."""
        message = str(error) if error else ""
        if message == self._reported:
            return
        self._reported = message
        if self._on_status:
            telling = _tell(self._on_status, Status(error is None, error))
            spawn(self._in_caller_loop(telling), _log_failed_callback)
        elif error:
            logger.warning("Trying again. %s", error)


def _code_of(reply: Reply) -> StreamErrorCode | None:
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


async def _tell(on_status: Callable[[Status], object], status: Status) -> None:
    if inspect.isawaitable(result := on_status(status)):
        await result


def _log_failed_callback(error: Exception) -> None:
    logger.error("on_status has failed: %r", error, exc_info=error)
