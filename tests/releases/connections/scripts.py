"""Generates what a client does on one connection. `@` stands for the name of its stream."""

import random
from dataclasses import dataclass


@dataclass(frozen=True)
class Send:
    text: str
    # Whether the server may keep a connection depends on how much of a refused body has arrived.
    may_be_cut: bool = True


@dataclass(frozen=True)
class Receive:
    """Waits for the heads of all earlier responses and of this many more."""

    count: int = 1


@dataclass(frozen=True)
class Pause:
    seconds: float


@dataclass(frozen=True)
class Elsewhere:
    """A request on another connection."""

    text: str


HALF_CLOSE = "closes the sending side"
CROWD = "opens more connections than its address may have"
SIGNAL = "waits until the server has received the signal of this round"


def stream_name(seed):
    return f"s{seed:020}"


def size(body):
    """The length of a body as it is sent."""
    return len(body.replace("@", stream_name(0)))


def request(method, path="@", headers="", body=""):
    has_length = method in ("PUT", "POST") and "chunked" not in headers
    length = f"Content-Length: {size(body)}\r\n" if has_length else ""
    head = f"Host: localhost\r\nContent-Type: text/plain\r\n{length}{headers}"
    return f"{method} /v1/stream/{path} HTTP/1.1\r\n{head}\r\n{body}"


CHUNKED = "Transfer-Encoding: chunked\r\n"
LIVE = "Stream-Append: live\r\n" + CHUNKED
CLOSE = "Connection: close\r\n"
END = "0\r\n\r\n"
GET = request("GET")
# It appends only if a server takes a part of a body for a request.
SMUGGLED = request("POST", body="smuggled")


def chunk(text):
    return f"{len(text):x}\r\n{text}\r\n"


def text(rng):
    return rng.choice("abcdef") * rng.choice([1, 5, 70, 70, 70, 4000, 8100, 9000, 70_000])


def plain_request(rng):
    """A request that is answered at once, and after which the connection stays open."""
    return rng.choice(
        [
            request("POST", body=text(rng)),
            request("POST", body="token"),
            request("POST", body=SMUGGLED),
            request("POST", headers=CHUNKED, body=chunk(text(rng)) + END),
            request("POST", headers=LIVE, body=chunk("a") + "1;x=y\r\nb\r\n0\r\nX: y\r\n\r\n"),
            request("HEAD"),
            request("GET", "missing"),
            request("GET", headers=f"Cookie: {'c' * rng.choice([100, 9000])}\r\n"),
            request("GET", headers="Connection: Upgrade\r\nUpgrade: websocket\r\n"),
            request("GET", headers="Connection: Upgrade\r\nUpgrade: h2c\r\nHTTP2-Settings: \r\n"),
            request("GET", headers="Connection: keep-alive\r\n").replace("1.1", "1.0"),
            "\r\n" + GET,
            GET,
        ]
    )


def live_read(rng, name, wait, headers=""):
    """An event stream or raw read of another stream, with pipelined requests behind it."""
    behind = [GET] * rng.choice([0, 0, 1, 3])
    read = request("GET", f"@-{name}?offset=-1&live={rng.choice(['sse', 'raw'])}", headers)
    return [
        Elsewhere(request("PUT", f"@-{name}", body="first")),
        Send(read + "".join(behind)),
        Receive(),
        *wait,
        Elsewhere(request("POST", f"@-{name}", "Stream-Closed: true\r\n", text(rng))),
        Receive(len(behind)),
    ]


def middle(rng, name):
    """Steps after which the connection stays open."""
    several = [plain_request(rng) for _ in range(rng.choice([1, 1, 1, 2, 3, 20]))]
    several = [one for one in several if len(several) < 20 or len(one) < 200] or [GET]
    cut = rng.randrange(1, len(GET))
    poll = request("GET", f"@-{name}?offset=-1&live=long-poll")
    expect = request("POST", headers="Expect: 100-continue\r\n", body="body")
    return rng.choice(
        [
            *[[Send("".join(several)), Receive(len(several))]] * 5,
            [Send(GET + GET[:cut]), Receive(), Pause(0.2), Send(GET[cut:]), Receive()],
            [Send(expect[:-4]), Receive(), Send("body"), Receive()],
            [Send(request("POST", "missing", body=SMUGGLED), may_be_cut=False), Receive()],
            [
                Send(request("POST", headers=LIVE, body=chunk("a"))),
                Pause(0.2),
                Send(END),
                Receive(),
            ],
            [
                Elsewhere(request("PUT", f"@-{name}")),
                Send(poll + GET),
                Pause(0.3),
                Elsewhere(request("POST", f"@-{name}", body="news")),
                Receive(2),
            ],
            live_read(rng, name, [Pause(rng.choice([0, 0.3]))]),
            [Pause(rng.choice([0.05, 1]))],
        ]
    )


def ending(rng):
    """Steps after which the server closes the connection, at once or after a timeout."""
    half = GET[: rng.randrange(1, len(GET))]
    refused = request("POST", "missing", "Expect: 100-continue\r\n", SMUGGLED)
    unread = request("GET", headers=f"Content-Length: {size(SMUGGLED)}\r\n")
    ambiguous = request("POST", headers=CHUNKED + "Content-Length: 3\r\n", body=chunk("a") + END)
    return rng.choice(
        [
            [Send(GET), Receive()],
            [Send(GET + half, may_be_cut=False), Receive()],
            [Send(GET), Receive(), Pause(1.5), Send(half)],
            [Send(GET), Receive(), Send(rng.choice(["", half])), HALF_CLOSE],
            [Send(GET + GET), HALF_CLOSE],
            [Send(request("GET", headers=CLOSE) + SMUGGLED)],
            [Send(GET.replace("1.1", "1.0") + SMUGGLED)],
            [Send(ambiguous + SMUGGLED)],
            [Send(unread), Receive(), Pause(0.2), Send(SMUGGLED + GET)],
            [Send(refused[: -len(SMUGGLED)]), Receive(), Pause(0.2), Send(SMUGGLED + GET)],
            [Send(request("POST", headers=CHUNKED, body="1\r\nab\r\n" + END) + SMUGGLED)],
            [Send(GET), Receive(), Send("nonsense\r\n\r\n" + SMUGGLED)],
            [Send(GET), Receive(), Send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", may_be_cut=False)],
            [Send(request("GET", headers=f"Cookie: {'c' * 100_000}\r\n"))],
            [Send(GET), Receive(), CROWD, Send(request("GET", headers=CLOSE))],
            live_read(rng, "last", [], CLOSE),
        ]
    )


def at_signal(rng):
    """Steps during which the server reloads, or shuts down."""
    cut = rng.randrange(1, len(GET))
    last = Send(request("GET", headers=CLOSE))
    return rng.choice(
        [
            [Send(GET), Receive(), SIGNAL],
            [Send(GET), Receive(), SIGNAL, Send(request("POST", body="late")), Receive(), last],
            [Send(GET + GET[:cut], may_be_cut=False), Receive(), SIGNAL],
            [Send(GET), Receive(), Send(GET[:cut]), SIGNAL, Send(GET[cut:]), Receive(), last],
            [Send(request("GET", "@?offset=now&live=sse")), Receive(), SIGNAL],
            [Send(request("POST", headers=LIVE, body=chunk("a"))), Pause(0.5), SIGNAL, Send(END)],
        ]
    )


def script(seed, has_signal):
    rng = random.Random(seed)
    steps = [step for name in range(rng.randrange(4)) for step in middle(rng, name)]
    return steps + (at_signal(rng) if has_signal else ending(rng))
