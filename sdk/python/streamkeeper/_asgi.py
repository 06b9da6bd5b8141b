"""The ASGI middleware.

It hides the client's disconnect from a kept request, and records the response. To stop the run it delivers the
disconnect. The run stays in its request, so dependencies, context variables and graceful shutdown work as before.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from contextlib import suppress
from typing import Any, Awaitable, Callable, MutableMapping

from ._errors import AnswerError
from ._events import CONTENT_TYPE, Ending, is_event_stream
from ._interrupt import Interrupt
from ._reader import Reader
from ._recorder import Recorder, record
from ._stream import Stream

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]

LIVE_HEADERS = {"cache-control": "no-cache, no-transform", "x-accel-buffering": "no"}
"""Response headers that keep proxies from buffering or compressing events."""

_SCOPE_KEY = "streamkeeper.exchange"
_CLEANUP_SECONDS = 0.5
_MAX_LATE_PIECES = 100
"""Pieces after a stop from which on a generator is taken for one that never waits."""
_LAST_EVENT_SECONDS = 1.0
"""Time for which a cancelled request waits for its client to get the last event."""


class ResumableMiddleware:
    """Lets handlers call `keep`. Other requests pass unchanged.

    Add it before other middleware, so that it is the innermost one.
    """

    def __init__(self, app: Callable[..., Awaitable[None]]) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves one request."""
        if scope["type"] != "http" or _SCOPE_KEY in scope:
            await self.app(scope, receive, send)
        else:
            await Exchange(scope, receive, send).run(self.app)


def exchange_of(scope: Scope) -> Exchange:
    """The middleware's state of a request."""
    exchange = scope.get(_SCOPE_KEY)
    if not isinstance(exchange, Exchange):
        message = "keep needs the middleware: app.add_middleware(streamkeeper.ResumableMiddleware)"
        raise AnswerError("invalid_option", message)
    return exchange


class Exchange:
    """One request and its response, between the ASGI server and the application."""

    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        self._scope = scope
        self._receive = receive
        self._send = send
        self._unread: deque[Message] = deque()
        self._has_body = False
        self._listening = Interrupt()
        self._running = Interrupt()
        self._client: asyncio.Task[None] | None = None
        """Ends when the client has left. From `keep` on, only this task receives from the server."""
        self._is_kept = False
        self._disconnect = asyncio.Event()
        self._recorder: Recorder | None = None
        self._relay: asyncio.Task[None] | None = None
        # The tasks that have called the middleware, called `keep`, and begun the response. They may be the same.
        self._request = asyncio.current_task()
        self._handler: asyncio.Task[object] | None = None
        self._responder: asyncio.Task[object] | None = None
        self._ending: Ending | None = "failed"
        """The end of the answer if the application returned now."""
        self._is_complete = False
        self._is_writing = False
        self._late_pieces = 0

    async def run(self, app: Callable[..., Awaitable[None]]) -> None:
        """Calls the application, and finishes a kept answer however the application ends."""
        # Outer middleware reads what the router adds to the scope, so it is not copied.
        self._scope[_SCOPE_KEY] = self
        try:
            try:
                with self._running:
                    await app(self._scope, self._app_receive, self._app_send)
            except Exception as error:
                self._ending = "failed"
                if not self._recorder or not self._relay or self._is_complete:
                    await self._finish()
                    raise
                # If it were raised, the ASGI server would cut a connection that the client may be using again.
                self._recorder.stream.options.on_error(error)
            if self._recorder and self._recorder.is_aborted and not self._relay:
                # The handler was stopped before its response.
                self._start_relay(self._recorder, {"headers": [(b"content-type", CONTENT_TYPE.encode())]})
            await self._finish()
        except asyncio.CancelledError:
            if self._recorder:
                await self._recorder.interrupt()
            if self._relay:
                await asyncio.wait([self._relay], timeout=_LAST_EVENT_SECONDS)
            raise
        finally:
            self._scope.pop(_SCOPE_KEY, None)
            for task in (self._client, self._relay):
                if task:
                    task.cancel()

    async def keep(self, stream: Stream) -> Recorder:
        """Starts recording the response of this request."""
        if self._is_kept or self._responder:
            raise AnswerError("invalid_option", "call keep once in a request, before its response begins")
        # A server drops the unread body of a client that leaves.
        while not self._has_body and not any(message["type"] == "http.disconnect" for message in self._unread):
            self._unread.append(await self._receive_body())
        self._is_kept, self._handler = True, asyncio.current_task()
        # Django listens before the view runs.
        self._listening.fire()
        self._client = self._client or asyncio.create_task(self._wait_for_client())
        try:
            self._recorder = await record(stream, self._abort)
        except BaseException:
            self._release()
            raise
        # From version 2.4 on, Starlette does not listen for a disconnect.
        self._scope["asgi"] = {**self._scope.get("asgi", {}), "spec_version": "2.3"}
        return self._recorder

    async def _finish(self) -> None:
        """Ends an answer that the application has left unfinished, and waits until the client has all of it."""
        if recorder := self._recorder:
            await recorder.close(self._ending)
            if recorder.error:
                recorder.stream.options.on_error(recorder.error)
        if self._relay:
            await asyncio.wait([self._relay])
            if not self._relay.cancelled():
                self._relay.result()

    def _abort(self) -> None:
        """Ends the run of an answer that is stopped, or cannot be stored."""
        if self._is_writing:
            return
        responder = self._responder
        if responder is None:
            asyncio.get_running_loop().call_later(_CLEANUP_SECONDS, self._cancel_handler)
        if responder is None or responder is self._request:
            self._disconnect.set()
            return
        # After a disconnect, Starlette cancels every `await`, also those of cleanup code. LangGraph then leaves its
        # model running. A single cancellation first lets the cleanup finish.
        responder.cancel()
        responder.add_done_callback(lambda _: self._disconnect.set())
        asyncio.get_running_loop().call_later(_CLEANUP_SECONDS, self._disconnect.set)

    def _cancel_handler(self) -> None:
        """Cancels a handler that still has no response. Until then, only Django listens for a disconnect."""
        if self._recorder and not self._responder:
            self._running.fire()

    def _release(self) -> None:
        """Makes this an ordinary request again."""
        self._is_kept, self._recorder = False, None
        if self._client and self._client.done():
            self._disconnect.set()

    async def _receive_body(self) -> Message:
        message = await self._receive()
        self._has_body = message["type"] == "http.request" and not message.get("more_body", False)
        return message

    async def _app_receive(self) -> Message:
        if self._unread:
            return self._unread.popleft()
        if not self._has_body:
            return await self._receive_body()
        if not self._client:
            with self._listening:
                return await self._receive()
        await self._disconnect.wait()
        return {"type": "http.disconnect"}

    async def _wait_for_client(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass
        if self._relay:
            self._relay.cancel()
        if not self._is_kept:
            self._disconnect.set()

    async def _app_send(self, message: Message) -> None:
        recorder = self._recorder
        if message["type"] == "http.response.start":
            self._responder = asyncio.current_task()
            if recorder and await self._accept(recorder, message):
                self._start_relay(recorder, message)
            else:
                await self._send(message)
        elif not recorder:
            await self._send(message)
        elif message["type"] == "http.response.body":
            await self._write(recorder, message.get("body", b""))
            if not message.get("more_body", False):
                self._ending = "interrupted" if self._is_cut_by_shutdown() else None
                # Starlette's BaseHTTPMiddleware ends the body of a handler that has failed, and raises afterwards.
                if self._handler and not self._handler.done():
                    await recorder.close(self._ending)
                    self._is_complete = True
                self._disconnect.set()

    async def _write(self, recorder: Recorder, data: bytes) -> None:
        """Records a piece of the body, and keeps the cancellation of a stop from arriving here.

        It must arrive inside the application's generator. Otherwise the generator stays suspended, with its model's
        connection open, until it is garbage collected.
        """
        if recorder.is_aborted:
            self._late_pieces += 1
            if self._late_pieces > _MAX_LATE_PIECES:
                await asyncio.sleep(0)
            return
        self._is_writing = True
        try:
            await recorder.write(data)
        finally:
            self._is_writing = False
        if recorder.is_aborted:
            self._abort()

    async def _accept(self, recorder: Recorder, start: Message) -> bool:
        """Whether a response is an answer. If not, its stream is deleted."""
        headers = {bytes(name).lower(): bytes(value).decode("latin-1") for name, value in start.get("headers", ())}
        kind, encoding = headers.get(b"content-type", "missing"), headers.get(b"content-encoding", "identity")
        if start["status"] == 200 and is_event_stream(kind) and encoding == "identity":
            return True
        self._release()
        try:
            await recorder.discard()
        except AnswerError as error:
            recorder.stream.options.on_error(error)
        if start["status"] != 200:
            return False
        message = f"{recorder.stream.url}: keep needs a response of the type text/event-stream, not {kind}"
        if encoding != "identity":
            message = f"{recorder.stream.url}: the response is compressed. Add ResumableMiddleware before compression"
        raise AnswerError("not_event_stream", message)

    def _is_cut_by_shutdown(self) -> bool:
        """At a shutdown, sse-starlette cancels its generator, and ends the body from another task as if complete."""
        status = getattr(sys.modules.get("sse_starlette.sse"), "AppStatus", None)
        return bool(getattr(status, "should_exit", False)) and asyncio.current_task() is not self._responder

    def _start_relay(self, recorder: Recorder, start: Message) -> None:
        self._relay = asyncio.create_task(self._serve_client(recorder, start))

    async def _serve_client(self, recorder: Recorder, start: Message) -> None:
        """Sends what is stored. This is a task of its own, so a slow client does not hold up the run."""
        headers = [(name, value) for name, value in start.get("headers", ()) if name.lower() != b"content-length"]
        names = {name.decode("latin-1").lower() for name, _ in headers}
        headers += [(name.encode(), value.encode()) for name, value in LIVE_HEADERS.items() if name not in names]
        with suppress(OSError):
            # Outer middleware expects a response even if the client has left.
            await self._send({"type": "http.response.start", "status": 200, "headers": headers})
            if self._client and not self._client.done():
                async for data in Reader.beside(recorder).body():
                    await self._send({"type": "http.response.body", "body": data, "more_body": True})
            await self._send({"type": "http.response.body", "body": b"", "more_body": False})
