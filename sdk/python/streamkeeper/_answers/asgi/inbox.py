"""The incoming side of a request. It hides the client's disconnect from a kept request, and
delivers one for a stop.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from ..._client.tasks import spawn
from ..interrupt import Interrupt

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]


class Inbox:
    """Gives the application its `receive`."""

    def __init__(self, receive: Receive) -> None:
        self.is_hiding = False
        self.has_client_left = False
        self.has_reported = False
        """Whether the application has received the disconnect."""
        self.listeners = 0
        self._receive = receive
        self._unread: deque[Message] = deque()
        self._has_body = False
        self._listening = Interrupt()
        self._disconnect = asyncio.Event()
        self._client: asyncio.Task[None] | None = None
        """Ends when the client has left. From `hide` on, only this task receives from the
        server.
        """

    async def receive(self) -> Message:
        """The next message for the application."""
        if self._unread:
            return self._unread.popleft()
        if not self._has_body:
            return await self._receive_body()
        if not self._client:
            with self._listening:
                return await self._receive()
        self.listeners += 1
        try:
            await self._disconnect.wait()
        finally:
            self.listeners -= 1
        self.has_reported = True
        return {"type": "http.disconnect"}

    async def hide(self, on_leave: Callable[[], object]) -> None:
        """From now on, only `on_leave` learns that the client has left."""
        # A server drops the unread body of a client that leaves.
        while not self._has_body and not any(
            message["type"] == "http.disconnect" for message in self._unread
        ):
            self._unread.append(await self._receive_body())
        self.is_hiding = True
        # Django listens before the view runs.
        self._listening.fire()
        self._client = self._client or spawn(self._wait_for_client(on_leave))

    def reveal(self) -> None:
        """Makes this an ordinary request again."""
        self.is_hiding = False
        if self.has_client_left:
            self.disconnect()

    def disconnect(self) -> None:
        """Reports a disconnect to the application."""
        self._disconnect.set()

    def close(self) -> None:
        """Ends the wait for the client."""
        if self._client:
            self._client.cancel()

    async def _receive_body(self) -> Message:
        message = await self._receive()
        self._has_body = message["type"] == "http.request" and not message.get("more_body", False)
        return message

    async def _wait_for_client(self, on_leave: Callable[[], object]) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass
        self.has_client_left = True
        on_leave()
        if not self.is_hiding:
            self.disconnect()
