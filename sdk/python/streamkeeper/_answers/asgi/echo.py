"""Learns the headers that the application's inner middleware, such as CORS, gives a response.

A question that joins an answer, or is stopped early, has no response of the application. The
package's own response would bypass that middleware. So an empty one is sent through it first.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from .inbox import Message, Send

_ECHO_SECONDS = 5.0
_BODY_HEADERS = (b"content-type", b"content-encoding", b"content-length")


class Echo:
    """`inner_send` is the handler's `send`, if its framework reveals that."""

    def __init__(self, inner_send: Send | None) -> None:
        self._inner_send = inner_send
        self._start: asyncio.Future[Message] = asyncio.get_running_loop().create_future()

    def receive(self, message: Message) -> None:
        """Takes a message that has passed the inner middleware."""
        if message["type"] == "http.response.start" and not self._start.done():
            self._start.set_result(message)

    async def start(self, status: int, headers: Mapping[str, str], *, may_wait: bool) -> Message:
        """The start of a response, with the middleware's headers if they can be had.

        `may_wait` is false after the application has returned, because its tasks have ended.
        """
        if self._inner_send and not self._start.done():
            # Middleware that fails must not cost the client its answer.
            with suppress(Exception):
                await asyncio.wait_for(self._send(self._inner_send, status, headers), _ECHO_SECONDS)
                await asyncio.wait([self._start], timeout=_ECHO_SECONDS if may_wait else 0)
        echoed = self._start.result().get("headers", ()) if self._start.done() else ()
        kept = [(name, value) for name, value in echoed if name.lower() not in _BODY_HEADERS]
        return {"status": status, "headers": kept}

    @staticmethod
    async def _send(send: Send, status: int, headers: Mapping[str, str]) -> None:
        encoded = [(name.encode(), value.encode()) for name, value in headers.items()]
        await send({"type": "http.response.start", "status": status, "headers": encoded})
        await send({"type": "http.response.body", "body": b""})
