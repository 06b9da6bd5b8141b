"""The operations on answers, with their settings."""

from __future__ import annotations

import logging
import os
from typing import Any, AsyncIterator, Callable, Mapping

from . import _history
from ._asgi import LIVE_HEADERS, exchange_of
from ._events import CONTENT_TYPE, Format
from ._options import Name, Options
from ._reader import open_reader
from ._responses import AsgiRequest, position, respond, scope_of
from ._stream import Stream
from ._writer import Run, SyncWriter, Writer

_DEFAULT_URL = "http://localhost:4437/v1/stream"


def _log(error: Exception) -> None:
    logging.getLogger("streamkeeper").error("an answer has failed: %s", error, exc_info=error)


def _trimmed(value: str) -> str:
    return value.strip() if isinstance(value, str) else value


class Answers:
    """Resumable answers on one server. It holds no resources, and works in any event loop or thread.

    All times are in seconds. All operations raise `AnswerError`.

    Args:
        url: The base of the streams. Default: `STREAM_URL`, or `http://localhost:4437/v1/stream`.
        auth: An API key or a token. Default: `STREAM_AUTH`.
        headers: More headers for each request.
        format: The format of the last event of an incomplete answer. Default: that of its first event.
        ttl: The time after the last read or write at which an answer expires.
        heartbeat: The silence after which the writer appends a comment.
        dead_after: The silence after which a reader ends the answer as interrupted.
        start_timeout: The time for which the first requests of an operation are repeated.
        retry_timeout: The time for which a running answer waits for a server that is away.
        on_error: Receives errors that occur after a response has begun. Default: the logger `streamkeeper`.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        auth: str | None = None,
        headers: Mapping[str, str] | None = None,
        format: Format | None = None,
        ttl: int = 86400,
        heartbeat: float = 5,
        dead_after: float = 20,
        start_timeout: float = 5,
        retry_timeout: float = 60,
        on_error: Callable[[Exception], object] = _log,
    ) -> None:
        auth = (os.environ.get("STREAM_AUTH", "") if auth is None else auth).strip()
        credential = {"authorization": auth if auth.startswith("Bearer ") else f"Bearer {auth}"} if auth else {}
        self._options = Options(
            url=(url or os.environ.get("STREAM_URL") or _DEFAULT_URL).strip().rstrip("/"),
            headers={**credential, **{name.lower(): _trimmed(value) for name, value in (headers or {}).items()}},
            format=format,
            ttl=int(ttl) if isinstance(ttl, float) and ttl.is_integer() else ttl,
            heartbeat=heartbeat,
            dead_after=dead_after,
            start_timeout=start_timeout,
            retry_timeout=retry_timeout,
            on_error=on_error,
        )

    async def keep(self, request: AsgiRequest, name: Name) -> Run:
        """Records the response of this request, which then continues when its client leaves.

        Call it after the access check. It stops and replaces an earlier answer of this name. The response must be
        `text/event-stream`; one with another status than 200 is passed on and not kept. Needs `ResumableMiddleware`.
        """
        stream = self._stream(name)
        return Run(await exchange_of(scope_of(request)).keep(stream))

    async def resume(self, request: AsgiRequest, name: Name) -> Any:
        """Returns a response of the request's framework with the answer, live until its end.

        It begins at the start, or after the event of `Last-Event-ID` or `?starting_after=`. The status is 204 if
        there is no answer, or if the client has all of it.
        """
        reader = await open_reader(self._stream(name), *position(scope_of(request)))
        if reader is None:
            return respond(request, None, {"cache-control": "no-store"})
        headers = {"content-type": CONTENT_TYPE, **LIVE_HEADERS}
        if reader.format in (None, "ai-sdk"):
            headers["x-vercel-ai-ui-message-stream"] = "v1"
        return respond(request, reader.body(), headers)

    async def follow(self, name: Name, last_event_id: str | None = None) -> AsyncIterator[bytes] | None:
        """Returns the body that `resume` would send, or `None` in place of 204: for other frameworks and for tests."""
        reader = await open_reader(self._stream(name), last_event_id, None)
        return reader.body() if reader else None

    async def stop(self, name: Name) -> bool:
        """Ends an answer for its model and all readers, in any process. Returns whether one was running."""
        stream = self._stream(name)
        first = await stream.first_page()
        return first is not None and await stream.end("stopped", first)

    async def load(self, name: Name) -> list[Any]:
        """Returns the messages that were saved last under this name, or an empty list."""
        return await _history.load(self._stream(name))

    def writer(self, name: Name) -> Writer:
        """Writes an answer outside a request: `async with answers.writer(name) as answer`."""
        return Writer(self._stream(name))

    def sync_writer(self, name: Name) -> SyncWriter:
        """Writes an answer without an event loop: `with answers.sync_writer(name) as answer`."""
        return SyncWriter(self._stream(name))

    def url(self, name: Name) -> str:
        """Returns the URL of an answer's stream, for example for `sign`."""
        return self._options.locate(name)

    def _stream(self, name: Name) -> Stream:
        return Stream(self._options, self.url(name))
