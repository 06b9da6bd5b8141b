"""A POST whose body continues while its response arrives, directly to the server.

httpcore reads a response only after it has sent the whole request. So this module has a socket of
its own, and uses httpcore's parser, `h11`, for the two heads.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import h11
import httpcore

from .connections import fields_for, reply_of, split_url, tls_for
from .credentials import Access
from .responses import Reply
from .sockets import Socket, Sockets


class Duplex:
    """The callbacks run without a task, which saves a turn of the event loop for each piece."""

    _socket: Socket

    def __init__(self, on_head: Callable[[Reply], None], on_piece: Callable[[bytes], None]) -> None:
        self._on_head = on_head
        self._on_piece = on_piece
        self._sockets = Sockets()
        self._parser = h11.Connection(h11.CLIENT)
        self._rest: bytes | None = None
        """The beginning of the next chunk of the response, once its head has arrived."""

    async def run(self, access: Access, url: str, headers: Mapping[str, str]) -> None:
        """Returns at the end of the response or the connection, and has no time limit. Raises an
        error of the network, a `ValueError` for a broken chunk, or the exception of a callback.
        """
        target, host = split_url(url)
        name = target.host.decode()
        self._socket = await self._sockets.connect_tcp(name, target.origin.port)
        if tls := tls_for(access, target):
            await self._socket.start_tls(tls, name)
        fields = fields_for(host, headers) | {"transfer-encoding": "chunked"}
        fields.pop("content-length", None)
        try:
            head = h11.Request(method="POST", target=target.target, headers=list(fields.items()))
            self._socket.send(self._parser.send(head))
            await self._socket.take_input(self._parse)
        except h11.ProtocolError as error:
            raise httpcore.ProtocolError(error) from error

    def write(self, data: bytes) -> None:
        """Sends a chunk, once the head of the response has arrived. An empty one ends the body."""
        self._socket.send(b"%x\r\n%b\r\n" % (len(data), data))

    def close(self) -> None:
        self._sockets.close()

    def _parse(self, data: bytes) -> bool:
        """Returns whether the response has ended."""
        if self._rest is not None:
            return self._read_chunks(self._rest + data)
        self._parser.receive_data(data)
        if not isinstance(head := self._parser.next_event(), h11.Response):
            return False
        self._on_head(reply_of(head.status_code, head.headers, self._socket))
        return self._read_chunks(self._parser.trailing_data[0])

    def _read_chunks(self, data: bytes) -> bool:
        """Only the server itself sends them, without extensions or trailers. `h11` would be a
        large part of the processor time of an awaited message.
        """
        while data:
            digits, is_whole, body = data.partition(b"\r\n")
            if not is_whole or len(body) < (size := int(digits, 16)) + 2:
                break
            if not size:
                return True
            self._on_piece(body[:size])
            data = body[size + 2 :]
        self._rest = data
        return False
