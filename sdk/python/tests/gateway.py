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
    """

    request_queue_size = 256

    def __init__(self, target, fault=lambda request: None, *, tls=None, hides=()):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.fault, self.hides, self.requests = (
            urlsplit(target).netloc,
            fault,
            hides,
            [],
        )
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

    def serve(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        request = SimpleNamespace(
            method=self.command, path=self.path, headers=self.headers, body=body
        )
        request.at, request.is_batch = time.monotonic(), self.path.endswith("/__ds/batch")
        request.peer = self.client_address
        self.server.requests.append(request)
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
            if name.lower() not in ("content-length", "transfer-encoding", *self.server.hides):
                self.send_header(name, value)
        if self.command == "HEAD" or status == 204:
            return self.end_headers()
        self.send_header("transfer-encoding", "chunked")
        self.end_headers()
        for piece in pieces:
            self.wfile.write(b"%x\r\n%b\r\n" % (len(piece), piece))
        self.wfile.write(b"0\r\n\r\n")

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve
