"""The middleware: it keeps servers from cancelling an answer whose client has left, and takes part
in the shutdown.
"""

from __future__ import annotations

import asyncio
import contextvars
import signal
import sys
import threading
from collections.abc import Awaitable, Callable
from types import FrameType
from typing import Any

from ..._client.exit import EXIT_SECONDS
from ..._client.tasks import spawn
from ..errors import IncompleteAnswer
from ..options import require_seconds
from ..running import finish_requests
from . import uvicorn
from .exchange import SCOPE_KEY, Exchange
from .inbox import Message, Receive, Scope, Send

_CANCELLING_SERVERS = ("daphne.server", "gunicorn.workers.gasgi")
"""Modules of the servers that cancel a request some seconds after its client has left."""
_WAITING_SERVERS = ("granian.asgi", "gunicorn.workers.gasgi")
"""Modules of the servers that end the lifespan only after the last connection, and cancel no
request before.
"""


class ResumableMiddleware:
    """Lets handlers call `keep`. Other requests pass unchanged.

    Add it before other middleware, so that it is the innermost one.

    Args:
        shutdown_timeout: The seconds for which a shutdown waits for kept answers. Default: 25,
            counted from the end of the server's own wait for requests. Under granian and
            `gunicorn -k asgi`, a given value counts from SIGTERM. In a recycled uvicorn worker of
            gunicorn, it counts from the last accepted request.
        detach: Whether requests run in a task of their own. That task survives if the server
            cancels a kept request whose client has left. Default: only under Daphne and
            `gunicorn -k asgi`. Set it if another server or an outer middleware does that too.
    """

    def __init__(
        self,
        app: Callable[..., Awaitable[None]],
        *,
        shutdown_timeout: float | None = None,
        detach: bool | None = None,
    ) -> None:
        self.app = app
        self._has_deadline = shutdown_timeout is not None
        self._shutdown_timeout = EXIT_SECONDS if shutdown_timeout is None else shutdown_timeout
        require_seconds("shutdown_timeout", self._shutdown_timeout)
        self._detach = detach
        self._is_started = False
        self._is_draining = False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves one request."""
        if not self._is_started:
            self._start()
        if scope["type"] == "lifespan":
            await self._lifespan(scope, receive, send)
        elif scope["type"] != "http" or SCOPE_KEY in scope:
            await self.app(scope, receive, send)
        elif self._detach:
            try:
                await self._run_detached(Exchange(scope, receive, send))
            except IncompleteAnswer:
                if not _cut_daphne_connection(send):
                    raise
        else:
            await Exchange(scope, receive, send).run(self.app)

    def _start(self) -> None:
        self._is_started = True
        if self._detach is None:
            self._detach = any(server in sys.modules for server in _CANCELLING_SERVERS)
        # Daphne has no lifespan. Its reactor waits for such triggers.
        reactor: Any = sys.modules.get("twisted.internet.reactor")
        if "daphne.server" in sys.modules and getattr(reactor, "running", False):
            reactor.addSystemEventTrigger("before", "shutdown", self._drain_for_daphne)
        if self._has_deadline and any(server in sys.modules for server in _WAITING_SERVERS):
            self._drain_at_sigterm()
        uvicorn.drain_when_recycled(self._shutdown_timeout)

    def _drain_at_sigterm(self) -> None:
        loop = asyncio.get_running_loop()
        previous = signal.getsignal(signal.SIGTERM)
        if not callable(previous) or threading.current_thread() is not threading.main_thread():
            return

        def handle(number: int, frame: FrameType | None) -> None:
            if loop.is_running():
                loop.call_soon_threadsafe(lambda: spawn(finish_requests(self._shutdown_timeout)))
            previous(number, frame)

        signal.signal(signal.SIGTERM, handle)

    def _drain_for_daphne(self) -> object:
        self._is_draining = True
        return sys.modules["twisted.internet.defer"].Deferred.fromFuture(
            spawn(finish_requests(self._shutdown_timeout))
        )

    async def _run_detached(self, exchange: Exchange) -> None:
        async def run() -> contextvars.Context:
            await exchange.run(self.app)
            return contextvars.copy_context()

        task = spawn(run(), None)
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                if exchange.is_kept and exchange.has_client_left:
                    spawn(asyncio.wait_for(task, None))
                    raise
                if not (exchange.is_kept and self._is_draining):
                    task.cancel()
        # Outer middleware may read what the handler has set, such as the fields of a log line.
        for variable, value in task.result().items():
            variable.set(value)

    async def _lifespan(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Waits for the answers before the application closes what they need."""
        takes_part = False

        async def receive_late() -> Message:
            nonlocal takes_part
            takes_part = True
            message = await receive()
            if message["type"] == "lifespan.shutdown":
                await finish_requests(self._shutdown_timeout)
            return message

        try:
            await self.app(scope, receive_late, send)
        except Exception:
            # By an exception at this point, an application such as Django says that it has no
            # lifespan.
            if takes_part:
                raise
        if not takes_part:
            for step in ("startup", "shutdown"):
                await receive_late()
                await send({"type": f"lifespan.{step}.complete"})


def _cut_daphne_connection(send: Send) -> bool:
    """Daphne leaves a response open after an exception. Its `send` is a partial function of
    Twisted's request.
    """
    request: Any = next(iter(getattr(send, "args", ())), None)
    if type(request).__module__ != "daphne.http_protocol" or not request.channel:
        return False
    if request.clientproto == b"HTTP/2":
        request.channel.abortConnection()
    else:
        request.channel.loseConnection()
    return True
