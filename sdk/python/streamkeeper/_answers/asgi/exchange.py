"""One request and its response, between the ASGI server and the application.

The response of a kept request is recorded, and its client gets what is stored. The run stays in its
request, so dependencies and context variables work as before.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any

from ..._client.tasks import spawn
from .. import running
from ..application import release_request
from ..errors import AnswerError
from ..events import CONTENT_TYPE, Ending
from ..fingerprint import HISTORY_HEADER
from ..framing import kind_of
from ..interrupt import Interrupt
from ..keep import KeptAnswer, Question
from ..position import HEADER
from ..reader import EMPTY_HEADERS, Reader
from ..resume import reader_of
from .echo import Echo
from .inbox import Inbox, Message, Receive, Scope, Send
from .sources import Sources

SCOPE_KEY = "streamkeeper.exchange"

_HANDLER_SECONDS = 0.5
"""Time after a stop in which a handler may still return its response, or notice the disconnect."""
_LATE_SECONDS = 0.02
"""Time after a stop from which on a generator that still makes pieces is taken for one that never
waits.
"""
_SETTLING_TURNS = 3
_LAST_EVENT_SECONDS = 1.0
"""Time for which a cancelled request waits for its client to get the last event."""


def exchange_of(scope: Scope) -> Exchange:
    """The middleware's state of a request."""
    exchange = scope.get(SCOPE_KEY)
    if not isinstance(exchange, Exchange):
        message = "keep needs the middleware: app.add_middleware(streamkeeper.ResumableMiddleware)"
        raise AnswerError("invalid_option", message)
    return exchange


class Exchange:
    """The state of one request."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._scope = scope
        self._send = send
        self._inbox = Inbox(receive)
        self._running = Interrupt()
        self._kept: KeptAnswer | None = None
        self._inner_send: Send | None = None
        self._echo: Echo | None = None
        """Set when the package responds in place of the application."""
        self._sources: Sources | None = None
        self._relay: asyncio.Task[None] | None = None
        # The tasks that run the application, have called `keep`, and have begun the response. They
        # may be the same.
        self._request: asyncio.Task[object] | None = None
        self._handler: asyncio.Task[object] | None = None
        self._responder: asyncio.Task[object] | None = None
        self._ending: Ending | None = "failed"
        """The end of the answer if the application returned now."""
        self._is_complete = False
        self._is_writing = False
        self._aborted_at = 0.0
        self._untrack: Callable[[], object] = lambda: None

    @property
    def is_kept(self) -> bool:
        """Whether the request must survive its client."""
        return self._inbox.is_hiding

    @property
    def has_client_left(self) -> bool:
        """Whether the client of a kept request has disconnected."""
        return self._inbox.has_client_left

    async def run(self, app: Callable[..., Awaitable[None]]) -> None:
        """Calls the application, and finishes a kept answer however the application ends."""
        # Outer middleware reads what the router adds to the scope, so it is not copied.
        self._scope[SCOPE_KEY] = self
        self._request = asyncio.current_task()
        try:
            try:
                with self._running:
                    await self._call(app)
            except Exception as error:
                self._ending = "failed"
                if not self._kept or not self._relay or self._is_complete:
                    await self._finish(error)
                    raise
                # If it were raised, the ASGI server would cut a connection that the client may be
                # using again.
                self._kept.stream.options.report(error)
                await self._finish(error)
            else:
                if self._kept and self._kept.is_aborted and not self._relay:
                    # The handler was stopped before its response.
                    self._start_relay(self._serve_own(self._kept, None))
                await self._finish()
        except (Exception, asyncio.CancelledError):
            if self._kept:
                self._inbox.disconnect()
                await self._kept.interrupt()
            if self._relay:
                await asyncio.wait([self._relay], timeout=_LAST_EVENT_SECONDS)
            raise
        finally:
            self._scope.pop(SCOPE_KEY, None)
            self._inbox.close()
            self._end_relay()
            self._close_sources()
            self._untrack()

    async def _call(self, app: Callable[..., Awaitable[None]]) -> None:
        try:
            await app(self._scope, self._inbox.receive, self._app_send)
        except Exception:
            # After a stop, the package begins the response in place of the handler. If the handler
            # then responds too, inner middleware raises an error about a second response. The
            # handler is being cancelled, so that error is ignored.
            if not (self._kept and self._echo):
                raise

    async def keep(self, question: Question, inner_send: Send | None = None) -> KeptAnswer:
        """Starts recording the response of this request. Does not return if the question joins an
        answer. `inner_send` is the handler's `send`.
        """
        if self.is_kept or self._responder:
            raise AnswerError(
                "invalid_option", "call keep once in a request, before its response begins"
            )
        self._inner_send = inner_send
        self._sources = Sources()
        self._handler = asyncio.current_task()
        await self._inbox.hide(self._end_relay)
        kept = KeptAnswer(question, self._abort)
        try:
            joined = await kept.ask()
            reader = await reader_of(joined, question.last_event_id)
        except BaseException:
            self._inbox.reveal()
            raise
        if joined:
            await self._join(reader)
        self._kept = kept
        # After the answer, its client still needs the last event, and background tasks may save it.
        self._untrack = running.track(self._linger, is_answer=False)
        # From version 2.4 on, Starlette does not listen for a disconnect.
        self._scope["asgi"] = {**self._scope.get("asgi", {}), "spec_version": "2.3"}
        return kept

    async def _join(self, reader: Reader | None) -> None:
        self._echo = Echo(self._inner_send)
        await release_request()
        headers = reader.headers if reader else EMPTY_HEADERS
        start = await self._echo.start(200 if reader else 204, headers, may_wait=True)
        self._start_relay(self._serve(reader, start, headers))
        self._inbox.disconnect()
        # Django cancels its view after a disconnect, and cleans up only then.
        await asyncio.sleep(_HANDLER_SECONDS if self._inbox.listeners else 0)
        self._running.fire()
        await asyncio.sleep(_HANDLER_SECONDS)
        raise asyncio.CancelledError

    async def _linger(self) -> None:
        if self._kept and self._request:
            await self._kept.shut_down()
            await asyncio.wait([self._request], timeout=_LAST_EVENT_SECONDS)

    async def _finish(self, cause: Exception | None = None) -> None:
        """Ends an answer that the application has left unfinished, and waits until the client has
        all of it.
        """
        if kept := self._kept:
            self._close_sources()
            await self._close(kept, cause)
            if kept.error and kept.error is not cause:
                kept.stream.options.report(kept.error)
        if self._relay:
            await asyncio.wait([self._relay])
            if not self._relay.cancelled():
                self._relay.result()

    async def _close(self, kept: KeptAnswer, cause: Exception | None = None) -> None:
        await (kept.close(self._ending, cause) if self._ending else kept.close_body())

    def _abort(self) -> None:
        """Ends the run of an answer that is stopped, or cannot be stored."""
        if self._is_writing:
            return
        self._aborted_at = time.monotonic()
        if self._kept and self._responder and self._responder is not self._request:
            # After a disconnect, Starlette cancels every `await`, also those of cleanup code.
            # LangGraph then leaves its model running. A single cancellation first lets the cleanup
            # finish.
            self._responder.cancel()
            spawn(self._await_cleanup(self._kept, self._responder))
        else:
            self._inbox.disconnect()
            asyncio.get_running_loop().call_later(_HANDLER_SECONDS, self._cancel_handler)

    async def _await_cleanup(self, kept: KeptAnswer, responder: asyncio.Task[object]) -> None:
        options = kept.stream.options
        await asyncio.wait([responder], timeout=options.end_timeout)
        if responder.done():
            self._close_sources()
        else:
            message = (
                f"the generator still runs {options.end_timeout} s (end_timeout) after a "
                "stop, and is cancelled"
            )
            options.report(AnswerError("unavailable", f"{kept.stream.url}: {message}"))
        self._inbox.disconnect()

    def _cancel_handler(self) -> None:
        """Cancels a handler that still has no response, and a framework that ignores disconnects,
        like Django 4.
        """
        if not self._kept or self._is_complete or (self._responder and self._inbox.has_reported):
            return
        if self._responder or self._echo:
            self._running.fire()
        else:
            self._echo = Echo(self._inner_send)
            spawn(self._cancel_after(self._echo))

    async def _cancel_after(self, echo: Echo) -> None:
        """An `@app.middleware` passes an echo on only while the handler runs."""
        await echo.start(200, {"content-type": CONTENT_TYPE}, may_wait=True)
        self._running.fire()

    def _close_sources(self) -> None:
        sources = self._sources
        self._sources = None
        if sources and self._kept and not self._is_complete:
            spawn(sources.close(), self._kept.stream.options.report)

    async def _app_send(self, message: Message) -> None:
        kept = self._kept
        if self._echo:
            self._echo.receive(message)
            return
        if message["type"] == "http.response.start":
            self._responder = asyncio.current_task()
            if not kept or not await self._accept(kept, message):
                await self._send(message)
        elif not kept:
            await self._send(message)
        elif message["type"] == "http.response.body":
            has_more = message.get("more_body", False)
            if not kept.is_aborted:
                await self._shielded(kept, kept.write(message.get("body", b"")))
            elif has_more and time.monotonic() - self._aborted_at > _LATE_SECONDS:
                await self._refuse_piece()
            if not has_more:
                # FastAPI ends the body of a generator that has failed, and cancels this task just
                # afterwards.
                for _ in range(_SETTLING_TURNS):
                    await asyncio.sleep(0)
                self._ending = "interrupted" if self._is_cut_by_shutdown() else None
                # Starlette's BaseHTTPMiddleware ends the body of a handler that has failed, and
                # raises afterwards.
                if self._handler and not self._handler.done():
                    await self._close(kept)
                    self._is_complete = True
                self._inbox.disconnect()

    async def _shielded(self, kept: KeptAnswer, step: Awaitable[None]) -> None:
        """Delays the cancellation of a stop, so that it arrives inside the application's
        generator.
        """
        self._is_writing = True
        try:
            await step
        finally:
            self._is_writing = False
        if kept.is_aborted:
            self._abort()

    async def _refuse_piece(self) -> None:
        """Lets a generator that blocks, or ignores its cancellation, make no further piece."""
        self._inbox.disconnect()
        await asyncio.sleep(_HANDLER_SECONDS)
        self._running.fire()

    async def _accept(self, kept: KeptAnswer, start: Message) -> bool:
        """Whether a response is an answer. If not, the question is withdrawn."""
        headers = {
            bytes(name).lower(): bytes(value).decode("latin-1")
            for name, value in start.get("headers", ())
        }
        content_type = headers.get(b"content-type", "missing")
        status = start["status"]
        is_compressed = headers.get(b"content-encoding", "").strip().lower() not in (
            "",
            "identity",
            "none",
        )
        kind = kind_of(content_type)
        if kind and not is_compressed and (status == 200 or (status == 201 and kind != "text")):
            if self._sources:
                self._sources.collect()
            await self._shielded(kept, kept.accept(content_type))
            self._start_relay(self._serve_own(kept, start))
            return True
        self._kept = None
        self._untrack()
        self._inbox.reveal()
        await kept.withdraw()
        if status != 200:
            return False
        message = (
            "keep needs a response of text/event-stream, "
            f"NDJSON or text/plain in UTF-8, not {content_type}"
        )
        if is_compressed:
            message = (
                "the response is compressed. Add ResumableMiddleware before compression, "
                "or remove the request's Accept-Encoding header when you call keep"
            )
        raise AnswerError("not_event_stream", f"{kept.stream.url}: {message}")

    def _is_cut_by_shutdown(self) -> bool:
        """At a shutdown, sse-starlette cancels its generator, and ends the body from another task
        as if complete.
        """
        status = getattr(sys.modules.get("sse_starlette.sse"), "AppStatus", None)
        return (
            bool(getattr(status, "should_exit", False))
            and asyncio.current_task() is not self._responder
        )

    def _start_relay(self, serving: Coroutine[Any, Any, None]) -> None:
        """The client is served by a task of its own, so a slow one does not hold up the run."""
        self._relay = spawn(serving, None)

    def _end_relay(self) -> None:
        if self._relay:
            self._relay.cancel()

    async def _serve_own(self, kept: KeptAnswer, start: Message | None) -> None:
        reader = await Reader.beside(kept)
        if start:
            headers = dict(reader.live_headers)
            if kept.fingerprint and HEADER.encode() in dict(self._scope["headers"]):
                headers[HISTORY_HEADER] = kept.fingerprint
            await self._serve(reader, start, headers)
            return
        self._echo = self._echo or Echo(self._inner_send)
        start = await self._echo.start(200, reader.headers, may_wait=False)
        await self._serve(reader, start, reader.headers)

    async def _serve(
        self, reader: Reader | None, start: Message, defaults: Mapping[str, str]
    ) -> None:
        headers = [
            (name, value)
            for name, value in start.get("headers", ())
            if name.lower() != b"content-length"
        ]
        names = {name.decode("latin-1").lower() for name, _ in headers}
        headers += [
            (name.encode(), value.encode()) for name, value in defaults.items() if name not in names
        ]
        with suppress(OSError):
            # Outer middleware expects a response even if the client has left.
            await self._send(
                {"type": "http.response.start", "status": start["status"], "headers": headers}
            )
            if reader and not self.has_client_left:
                await reader.run(
                    lambda data: self._send(
                        {"type": "http.response.body", "body": data, "more_body": True}
                    )
                )
            await self._send({"type": "http.response.body", "body": b"", "more_body": False})
