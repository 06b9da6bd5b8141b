"""A TCP relay before the test server, which can lose responses."""

from __future__ import annotations

import re
import selectors
import socket
import threading
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

_REQUEST_LINE = re.compile(rb"([A-Z]+) \S+ HTTP/1\.1\r\n")


class Relay(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 1024

    def __init__(self, target_port: int) -> None:
        super().__init__(("127.0.0.1", 0), BaseRequestHandler)
        self.port = self.server_address[1]
        self._target_port = target_port
        self._lock = threading.Lock()
        self._drops: dict[bytes, int] = {}
        """The number of responses that remain to be lost, by method."""
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def drop_responses(self, method: str, count: int) -> None:
        with self._lock:
            self._drops[method.upper().encode()] = count

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._target_port)) as far:
            self._carry(request, far)

    def _carry(self, client: socket.socket, server: socket.socket) -> None:
        """Copies both directions, until one side closes or a response is lost."""
        is_doomed = False
        with selectors.DefaultSelector() as selector:
            for source, sink in ((client, server), (server, client)):
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                selector.register(source, selectors.EVENT_READ, (source, sink))
            while True:
                for key, _ in selector.select():
                    source, sink = key.data
                    data = source.recv(1 << 16)
                    if not data or (is_doomed and source is server):
                        return
                    is_doomed = is_doomed or (source is client and self._takes_drop(data))
                    sink.sendall(data)

    def _takes_drop(self, data: bytes) -> bool:
        """Whether these bytes begin a request whose response is to be lost."""
        line = _REQUEST_LINE.match(data)
        with self._lock:
            if not line or self._drops.get(line[1], 0) <= 0:
                return False
            self._drops[line[1]] -= 1
            return True
