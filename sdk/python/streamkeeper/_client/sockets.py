"""Sockets for httpcore, with a time limit that can change while a body arrives. For asyncio, its
default ones, of anyio, also cost more than all the rest of a request.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket as sockets
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast
from weakref import WeakSet

import httpcore

from .tasks import run_in_pool, spawn

_BUFFER_BYTES = 1 << 16
"""Unread input from which on the server has to wait."""
_NEXT_ADDRESS_SECONDS = 0.25
"""Time after which the next address of a host is tried as well (RFC 8305)."""

_taken: WeakSet[Socket] = WeakSet()
"""The sockets whose input goes to a function."""


class Sockets(httpcore.AsyncNetworkBackend):
    """Opens the sockets of one connection."""

    def __init__(self) -> None:
        self._socket: Socket | None = None

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: Any = None,
        socket_options: Any = None,
    ) -> Socket:
        """Connects to the first address of the host that answers."""
        try:
            async with asyncio.timeout(timeout):
                return await self._connect(host, port)
        except OSError as error:
            raise httpcore.ConnectError(str(error) or "timed out") from error

    async def _connect(self, host: str, port: int) -> Socket:
        addresses = await _look_up(host, port)
        attempts: dict[asyncio.Task[Any], Socket] = {}
        error: BaseException = OSError(f"{host} has no address")
        try:
            while addresses or attempts:
                if addresses:
                    socket = Socket()
                    attempts[spawn(socket.connect(addresses.pop(0), port), None)] = socket
                done, _ = await asyncio.wait(
                    attempts,
                    timeout=_NEXT_ADDRESS_SECONDS if addresses else None,
                    return_when=asyncio.FIRST_COMPLETED,
                )
                for attempt in done:
                    socket = attempts.pop(attempt)
                    if not (failure := attempt.exception()):
                        self._socket = socket
                        return socket
                    error = failure
            raise error
        finally:
            for attempt, socket in attempts.items():
                attempt.cancel()
                socket.close()

    @property
    def is_open(self) -> bool:
        """Whether an idle connection can take another request."""
        return self._socket is not None and not self._socket.get_extra_info("is_readable")

    def limit_reads(self, seconds: float | None) -> None:
        """Replaces the time limit of the request."""
        if self._socket:
            self._socket.read_seconds = seconds

    def close(self) -> None:
        """Closes the socket without waiting, so this also works in a cancelled task."""
        if self._socket:
            self._socket.close()


async def _look_up(host: str, port: int) -> list[str]:
    """The addresses of a host. asyncio's own lookup would wait for the default executor."""
    with suppress(ValueError):
        return [str(ipaddress.ip_address(host))]
    found: list[Any] = await run_in_pool(
        "lookups", lambda: sockets.getaddrinfo(host, port, 0, sockets.SOCK_STREAM)
    )
    return [_host_of(*address) for *_, address in found]


def _host_of(host: str, _port: int, _flow: int = 0, scope: int = 0) -> str:
    return f"{host}%{scope}" if scope else host


class Socket(asyncio.Protocol, httpcore.AsyncNetworkStream):
    """A connection on which each request is written as one piece, when its response is first waited
    for.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._output: list[bytes] = []
        self._input = b""
        self._error: Exception | None = None
        self._waiter: asyncio.Future[None] | None = None
        self._deadline = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._unsent = 0
        self.read_seconds: float | None = None
        self._receiver: _Receiver | None = None

    async def connect(self, address: str, port: int) -> None:
        await self._loop.create_connection(lambda: self, address, port)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._input += data
        if len(self._input) > _BUFFER_BYTES and self._transport:
            self._transport.pause_reading()
        self._wake()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._error = self._error or exc
        if self._timer:
            self._timer.cancel()
        if self._receiver:
            self._receiver.end()
        self._wake()

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        self._output.append(buffer)

    async def take_input(self, receive: Callable[[bytes], bool]) -> None:
        """Passes all further input to a function, until that returns `True` or the connection ends.
        Raises the function's exception. It replaces `read`.
        """
        _taken.add(self)
        receiver = self._receiver = _Receiver(self, receive)
        if self._transport:
            self._transport.set_protocol(receiver)
        else:
            receiver.end()
        await receiver.ended

    def send(self, data: bytes) -> None:
        """Writes at once. If the connection is lost, `read` reports that."""
        if self._transport and not self._transport.is_closing():
            self._transport.write(data)

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        if self._output:
            self.send(b"".join(self._output))
            self._output.clear()
        while not self._input and self._transport:
            self._waiter = self._loop.create_future()
            if seconds := self.read_seconds or timeout:
                self._limit(seconds)
            await self._waiter
        data = self._input
        self._input = b""
        if len(data) > _BUFFER_BYTES and self._transport:
            self._transport.resume_reading()
        if not data and self._error:
            raise httpcore.ReadError(str(self._error)) from self._error
        return data

    async def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> Socket:
        if not self._transport:
            raise httpcore.ConnectError("closed before the TLS handshake")
        self._transport = await self._loop.start_tls(
            self._transport,
            self,
            ssl_context,
            server_hostname=server_hostname,
            ssl_handshake_timeout=timeout,
        )
        return self

    def get_extra_info(self, info: str) -> Any:
        if info == "is_readable":
            return not self._transport or bool(self._input)
        return self._transport.get_extra_info(info) if self._transport else None

    async def aclose(self) -> None:
        self.close()

    def close(self) -> None:
        if self._transport and not self._loop.is_closed():
            self._transport.abort()
            self.connection_lost(None)

    def disown(self) -> None:
        """Closes the copy in the child of a fork. `close` would also remove the socket from the
        selector, which the parent shares. The number remains in use, because the transport may
        still close it.
        """
        socket = self.get_extra_info("socket")
        if socket and (number := socket.fileno()) >= 0:
            with open(os.devnull, "rb") as nothing:
                os.dup2(nothing.fileno(), number, inheritable=False)

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    def _limit(self, seconds: float) -> None:
        """Sets the deadline of a read. One timer serves many reads."""
        self._deadline = self._loop.time() + seconds
        if not self._timer or self._deadline < self._timer_at:
            self._set_timer()

    def _set_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_at(self._deadline, self._check)
        self._timer_at = self._deadline

    def _check(self) -> None:
        self._timer = None
        if not self._transport or not self._waiter or self._waiter.done():
            return
        unsent = self._transport.get_write_buffer_size()
        if self._deadline > self._timer_at:
            self._set_timer()
        elif unsent != self._unsent:
            # A large request on a slow network is still making progress.
            self._unsent = unsent
            self._wake()
        else:
            self._error = TimeoutError("timed out")
            self.close()


class _Receiver(asyncio.BufferedProtocol):
    """Calls a function for each input, without waking a task. It has its own buffer, because
    asyncio would allocate 256 KiB for each read, which can take three system calls.
    """

    def __init__(self, socket: Socket, receive: Callable[[bytes], bool]) -> None:
        self._socket = socket
        self._receive = receive
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        try:
            if not self.ended.done() and self._receive(self._buffer[:nbytes].tobytes()):
                self.end()
        except Exception as error:
            self.end(error)

    def connection_lost(self, exc: Exception | None) -> None:
        self._socket.connection_lost(exc)

    def end(self, error: Exception | None = None) -> None:
        if self.ended.done():
            return
        if error:
            self.ended.set_exception(error)
        else:
            self.ended.set_result(None)


class BlockingSockets(httpcore.NetworkBackend, httpcore.NetworkStream):
    """Like `Sockets`, for a thread without an event loop. It is also the socket that it opens."""

    def __init__(self) -> None:
        self._socket = httpcore.NetworkStream()
        self._is_connected = False
        self._read_seconds: float | None = None

    def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,
        local_address: Any = None,
        socket_options: Any = None,
    ) -> BlockingSockets:
        self._socket = httpcore.SyncBackend().connect_tcp(host, port, timeout)
        self._is_connected = True
        return self

    def start_tls(
        self,
        ssl_context: ssl.SSLContext,
        server_hostname: str | None = None,
        timeout: float | None = None,
    ) -> BlockingSockets:
        self._socket = self._socket.start_tls(ssl_context, server_hostname, timeout)
        return self

    def write(self, buffer: bytes, timeout: float | None = None) -> None:
        self._socket.write(buffer, timeout)

    def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        return self._socket.read(max_bytes, self._read_seconds or timeout)

    def get_extra_info(self, info: str) -> Any:
        return self._socket.get_extra_info(info)

    @property
    def is_open(self) -> bool:
        return self._is_connected and not self.get_extra_info("is_readable")

    def limit_reads(self, seconds: float | None) -> None:
        self._read_seconds = seconds

    def close(self) -> None:
        if self._is_connected:
            self._is_connected = False
            self._socket.close()


def _disown_taken() -> None:
    """Otherwise the server would keep a request open that the parent has given up."""
    for socket in _taken:
        socket.disown()
    _taken.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_taken)
