"""Follows a script on one connection, and records what a client sees."""

import contextlib
import itertools
import random
import re
import socket
import ssl
import time
from dataclasses import dataclass

from scripts import CLOSE, CROWD, GET, HALF_CLOSE, SIGNAL, Elsewhere, Pause, Receive, Send, request

# The server's limit for one address.
CONNECTIONS = 3

# The values that differ from run to run.
VOLATILE = re.compile(
    rb"(?im)^(date|etag|last-modified|stream-(cursor|incarnation|created-at)|x-request-id):.*$"
    rb'|"(streamCursor|request_id)":"[\w-]+"|\b[0-9a-f]{16}_'
)

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE
# Otherwise a missing `close_notify` would look like a clean end.
TLS.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF

numbers = itertools.count()


def new_address():
    number = next(numbers)
    return f"127.{1 + number // 62500}.{number // 250 % 250}.{1 + number % 250}"


@dataclass
class Seen:
    responses: bytes
    stored: bytes
    # Seconds from the client's last step to the close.
    closed_after: float


class Connection:
    def __init__(self, server, address):
        self.received = b""
        self.end = None
        self.socket = socket.create_connection(("127.0.0.1", server.port), 40, (address, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if server.has_proxy:
            self.send(f"PROXY TCP4 {address} 127.0.0.1 1 2\r\n".encode())
        if server.has_tls:
            try:
                self.socket = TLS.wrap_socket(self.socket, suppress_ragged_eofs=False)
            except OSError:
                self.end = b"<no handshake>"

    def send(self, data):
        # The responses show if the server has closed the connection.
        with contextlib.suppress(OSError):
            self.socket.sendall(data)

    def half_close(self):
        # Below TLS, whose `shutdown` would end the decryption too.
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self.socket, socket.SHUT_WR)

    def receive(self, heads=None):
        """Reads until this many heads have arrived, or else to the end."""
        while not self.end and (heads is None or self.heads() < heads):
            try:
                data = self.socket.recv(1 << 20)
                self.received += data
                self.end = None if data else b"<closed>"
            except TimeoutError:
                self.end = b"<open>"
            except OSError:
                self.end = b"<lost>"

    def heads(self):
        return len(re.findall(rb"HTTP/1\.[01] \d{3} ", self.received))

    def finish(self):
        self.receive()
        self.socket.close()
        # How a body is split into chunks depends on timing.
        joined = re.sub(rb"(?i)\r\n[1-9a-f][0-9a-f]{0,5}\r\n", b"", self.received)
        # Releases before 0.1.12 do not announce their idle time.
        joined = re.sub(rb"(?i)keep-alive: timeout=\d+\r\n", b"", joined)
        return VOLATILE.sub(b"", joined) + self.end


def call(server, text, address=None):
    connection = Connection(server, address or new_address())
    connection.send(text.replace("\r\n", "\r\n" + CLOSE, 1).encode())
    return connection.finish()


def crowd(server, address, text):
    """The response to a connection beyond the limit, while the others are idle."""
    others = [Connection(server, address) for _ in range(CONNECTIONS - 1)]
    for other in others:
        other.send(text.encode())
        other.receive(1)
    refusal = call(server, text, address)
    for other in others:
        other.socket.close()
    return refusal


def pieces(data, rng):
    count = min(rng.choice([0, 0, 1, 2, 6]), len(data))
    places = [0, *sorted(rng.sample(range(len(data)), count)), len(data)]
    return [data[begin:end] for begin, end in itertools.pairwise(places)]


def follow(server, steps, seed, stream):
    rng = random.Random(seed)
    call(server, request("PUT", stream, body="start"))
    address = new_address()
    connection = Connection(server, address)
    heads = 0
    beside = b""
    for step in steps:
        if isinstance(step, Send):
            data = step.text.replace("@", stream).encode()
            for index, piece in enumerate(pieces(data, rng) if step.may_be_cut else [data]):
                time.sleep(rng.choice([0.001, 0.03]) if index else 0)
                connection.send(piece)
        elif isinstance(step, Receive):
            heads += step.count
            connection.receive(heads)
        elif isinstance(step, Pause):
            time.sleep(step.seconds)
        elif isinstance(step, Elsewhere):
            beside += call(server, step.text.replace("@", stream))
        elif step == HALF_CLOSE and not connection.end:
            connection.half_close()
        elif step == CROWD:
            beside += crowd(server, address, GET.replace("@", stream))
        elif step == SIGNAL:
            server.await_signal()
    done = time.monotonic()
    responses = connection.finish() + beside
    closed_after = time.monotonic() - done
    return Seen(responses, call(server, request("GET", stream)), closed_after)
