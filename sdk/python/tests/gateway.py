"""A proxy between the package and its server, which records requests and makes faults."""

import contextlib
import http.client
import json
import os
import socket
import struct
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlencode, urlsplit


class Gateway(ThreadingHTTPServer):
    """`fault(request)` returns None, a status, a status with headers, the body of a server's error,
    or the name of a fault in `Handler`. It may change the request's `path`.

    By default the package notices the gateway, and opens no live batch. With `live`, the gateway
    poses as the server. With "lines", each line then counts as a request, whose faults are in
    `LineRelay`. "buffer" never answers a live batch, and a status refuses it.
    """

    request_queue_size = 256

    def __init__(self, target, fault=lambda request: None, *, tls=None, hides=(), live=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.fault, self.hides, self.requests = (
            urlsplit(target).netloc,
            fault,
            hides,
            [],
        )
        self.live = live
        self.live_batches = []
        if tls:
            self.socket = tls.wrap_socket(
                self.socket, server_side=True, do_handshake_on_connect=False
            )
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/v1/stream"
        threading.Thread(target=self.serve_forever, args=(0.02,)).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def forwarding(*names):
    """A `fault` that forwards only these parameters, as some gateways do."""

    def fault(request):
        path, _, query = request.path.partition("?")
        kept = [pair for pair in parse_qsl(query) if pair[0] in names]
        request.path = f"{path}?{urlencode(kept)}"

    return fault


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def record(self, body, is_line=False):
        request = SimpleNamespace(
            method=self.command, path=self.path, headers=self.headers, body=body
        )
        request.at, request.is_batch = time.monotonic(), self.path.endswith("/__ds/batch")
        request.peer = self.client_address
        request.is_line = is_line
        self.server.requests.append(request)
        return request

    def serve(self):
        if self.headers["stream-append"] == "live" and self.path.endswith("/__ds/batch"):
            self.close_connection = True
            return LineRelay(self).run()
        request = self.record(body := self.rfile.read(int(self.headers.get("content-length", 0))))
        fault = self.server.fault(request)
        if isinstance(fault, int | tuple):
            status, headers = fault if isinstance(fault, tuple) else (fault, {})
            return self.reply(
                status, {"content-type": "text/html", **headers}.items(), [b"<h1>Gateway</h1>"]
            )
        if isinstance(fault, dict):
            problem = {"content-type": "application/problem+json", "retry-after": "0"}
            return self.reply(fault["status"], problem.items(), [json.dumps(fault).encode()])
        if fault == "garbage":
            os.write(self.connection.fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
            raise ConnectionError
        if fault == "reset":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            raise ConnectionError
        with contextlib.closing(
            http.client.HTTPConnection(self.server.target, timeout=60)
        ) as upstream:
            upstream.request(
                self.command,
                request.path[request.path.index("/v1/") :],
                body or None,
                dict(self.headers),
            )
            response = upstream.getresponse()
            if fault == "lost":
                raise ConnectionError
            time.sleep(0.2 if fault == "late" else 0)
            pieces = [response.read()] if fault == "buffer" else iter(response.read1, b"")
            self.reply(response.status, response.getheaders(), pieces)

    def reply(self, status, headers, pieces):
        self.send_response_only(status)
        for name, value in headers:
            if name == "stream-peer-port" and self.server.live:
                value = self.client_address[1]
            if name.lower() not in ("content-length", "transfer-encoding", *self.server.hides):
                self.send_header(name, value)
        if self.command == "HEAD" or status == 204:
            return self.end_headers()
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()
        for piece in pieces:
            self.wfile.write(b"%x\r\n%b\r\n" % (len(piece), piece))
        self.wfile.write(b"0\r\n\r\n")

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = do_OPTIONS = serve


class LineRelay:
    """One live batch. The package sends each line as a chunk. `fault` may return "silent", which
    drops the line, "late", "half line", "half answer", "lost", or bytes in place of the answer. Any
    other fault cuts the connection before the line.
    """

    def __init__(self, handler):
        self.handler = handler
        self.headers = handler.headers
        self.faults = {}
        self.is_complete = False
        """Whether the package has ended its body."""
        self.is_over = False
        handler.server.live_batches.append(self)

    def run(self):
        mode = self.handler.server.live
        try:
            if isinstance(mode, int):
                self.handler.reply(mode, [], [])
            if mode == "lines":
                self.relay()
            else:
                self.handler.rfile.read()
        finally:
            self.is_over = True

    def relay(self):
        handler = self.handler
        path = handler.path[handler.path.index("/v1/") :]
        with contextlib.closing(http.client.HTTPConnection(handler.server.target)) as upstream:
            upstream.request("POST", path, headers=dict(self.headers))
            with upstream.sock.dup() as self.upstream, upstream.getresponse() as response:
                answers = threading.Thread(target=self.pass_answers, args=(response,))
                answers.start()
                try:
                    self.pass_lines()
                finally:
                    if not self.is_complete:
                        self.cut()
                    answers.join()

    def pass_lines(self):
        source = self.handler.rfile
        while size := source.readline():
            line = source.read(int(size, 16) + 2)[:-2]
            fault = None
            if line.strip():
                fault = self.handler.server.fault(self.handler.record(line, is_line=True))
                self.faults[json.loads(line)["id"]] = fault
            if fault == "half line":
                return self.upstream.sendall(size + line[: len(line) // 2])
            if not (
                fault in (None, "silent", "late", "half answer", "lost") or type(fault) is bytes
            ):
                return None
            if fault != "silent":
                self.upstream.sendall(size + line + b"\r\n")
            if not line:
                self.is_complete = True
                return None

    def pass_answers(self, response):
        with contextlib.suppress(OSError, http.client.HTTPException):
            self.handler.reply(response.status, response.getheaders(), self.answers_in(response))
            return
        self.cut()

    def answers_in(self, response):
        for line in response:
            fault = self.faults.pop(json.loads(line).get("id"), None) if line.strip() else None
            time.sleep(0.2 if fault == "late" else 0)
            if fault == "half answer":
                yield line[: len(line) // 2]
            if fault in ("half answer", "lost"):
                raise ConnectionError
            # Chunks and lines are unrelated.
            line = fault if type(fault) is bytes else line
            yield from filter(None, (line[:9], line[9:]))

    def cut(self):
        for connection in (self.upstream, self.handler.connection):
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
