"""The values that a worker takes and delivers."""

from __future__ import annotations

import contextvars
import ssl
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Protocol, Self, TypedDict, Unpack

import httpx

from ..._client.credentials import Credentials
from .._types import Batch, Status
from .._writer.writer import Writer
from .names import looks_like_url

LONGEST_PAUSE_SECONDS = 86_400
"""The server's limit."""

Headers = Mapping[str, str] | Callable[[], Mapping[str, str] | Awaitable[Mapping[str, str]]] | None


class OutputOptions(TypedDict, total=False):
    replay: bool | Literal["unchecked"]
    content_type: str
    ttl: int | None
    headers: Headers
    on_status: Callable[[Status], object] | None
    request_timeout: float
    tls: ssl.SSLContext | None
    trust_env: bool


class Attempt(Protocol):
    """What a batch needs of its worker."""

    @property
    def lost(self) -> threading.Event: ...

    def open(self, output: str | httpx.URL, options: OutputOptions) -> Writer: ...


@dataclass(frozen=True, init=False, repr=False)
class WorkBatch(Batch):
    """New data of one stream. It is never empty."""

    # A slot is no member of `vars`, so a batch remains a value that programs can copy and pickle.
    __slots__ = ("_attempt",)

    start_offset: str
    """The offset before this batch."""

    attempt: int
    """1, plus the failures at `start_offset` in all workers. A worker that has died or lost its
    lease counts as a failure. One that was stopped does not, and neither does `RetryAfter`.
    """

    def __init__(
        self, *values: Any, start_offset: str = "", attempt: int = 1, **named_values: Any
    ) -> None:
        super().__init__(*values, **named_values)
        vars(self).update(start_offset=start_offset, attempt=attempt)

    @property
    def lost(self) -> threading.Event:
        """Set when the worker loses its hold on the stream, after its `timeout`, or `grace` after
        it was stopped. The batch is then delivered again, even if the handler returns. A thread
        cannot be cancelled, so a plain handler checks `lost.is_set()`, or sleeps with
        `lost.wait(seconds)`.
        """
        attempt: Attempt | None = getattr(self, "_attempt", None)
        return attempt.lost if attempt else threading.Event()

    def open_writer(self, output: str | httpx.URL, /, **options: Unpack[OutputOptions]) -> Writer:
        """Opens a writer whose messages are stored once for this input message. It needs `single`.
        In an `async def` handler, await it.

        Before the first `append`, choose how another attempt continues. Either read `count`, the
        number of messages that earlier attempts have stored, and continue after them. Or pass
        `replay=True`, which skips that many calls without comparing them. With neither or both,
        `append` raises a `TypeError`. The worker then returns the batch and stops, and `work`
        raises that error. Once another worker has opened the output for this stream, this writer
        can store nothing more.

        Its `append` only queues. The worker flushes the writer before it acknowledges the batch,
        and so does the end of a `with` block. Neither closes the output. If the attempt fails or is
        aborted, the writer drops the messages that wait, and its calls raise a `StreamError`. A
        second call for the same output returns the same writer, and ignores its options.

        Args:
            output: The name of a stream on the subscription's server, without any encoding. It is a
                URL if it begins with `http://` or `https://`, or is an `httpx.URL`. If the input
                stream's name contains `://`, a URL must be such an object, so that no name can
                lead to another server.
            options: Those of `open_writer`, without `name` and `close`. `headers`, `tls` and
                `trust_env` default to the worker's, if the output has the subscription's origin.
        """
        attempt: Attempt | None = getattr(self, "_attempt", None)
        if not attempt:
            raise RuntimeError("`open_writer` needs the batch that `work` has passed, not a copy")
        return attempt.open(output, options)

    def __getstate__(self) -> dict[str, Any]:
        return vars(self)


def work_batch(page: Batch, start_offset: str, number: int, attempt: Attempt) -> WorkBatch:
    batch = WorkBatch.__new__(WorkBatch)
    vars(batch).update(vars(page), start_offset=start_offset, attempt=number)
    object.__setattr__(batch, "_attempt", attempt)
    return batch


class RetryAfter(Exception):
    """Raise it in a handler to receive the batch again after so many seconds, from 0 to 86,400.

    The server stores that time, so it survives restarts. The stream occupies no slot meanwhile, and
    its later messages wait. No attempt or failure is counted. `streamkeeper sub retry` ends the
    wait early, so a handler that needs a certain time checks it again.

    The worker first waits until the handler's output is stored. The next attempt continues after
    its `count`, as after a failure. If an `ExceptionGroup` contains only such exceptions, the
    longest time applies.

    Raises:
        ValueError: If the time is out of range. A wrong type causes a `TypeError`.
    """

    seconds: float
    """The time until the next attempt."""

    def __init__(self, seconds: float) -> None:
        if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
            raise TypeError(f"`RetryAfter` takes a number of seconds, not {type(seconds).__name__}")
        if not 0 <= seconds <= LONGEST_PAUSE_SECONDS:
            raise ValueError(
                f"`RetryAfter` takes from 0 to {LONGEST_PAUSE_SECONDS} seconds, not {seconds}. To "
                "wait longer, raise it again in the next attempt"
            )
        super().__init__(seconds)
        self.seconds = seconds


_WAKE_STREAM_REMOVED = (
    "`wake_stream` is removed. Omit it: an existing subscription keeps its wake stream. To create "
    "a subscription with one, run `streamkeeper sub create` with `--wake-stream`"
)


@dataclass(frozen=True, kw_only=True)
class Subscription:
    """The configuration of a subscription. It needs a `pattern`, `streams`, or both. An existing
    subscription may also have a wake stream.
    """

    pattern: str | None = None
    """Selects streams by name: `*` matches one path segment, and `**` any number."""

    streams: Sequence[str] = ()
    """The names of streams. They need not exist yet."""

    lease: float | None = None
    """The default of each worker's `lease`. It is 30 if you omit it."""

    start: Literal["-1", "now"] | None = None
    """`"-1"` delivers the data that the streams already contain, and `"now"` skips it. If there is
    such data, you must choose. It has no effect on a subscription that exists. Elsewhere, its name
    is `from`.
    """

    def __new__(cls, *positional: object, **named: object) -> Self:
        # The errors of `__init__` would not say what to do.
        if "wake_stream" in named:
            raise TypeError(_WAKE_STREAM_REMOVED)
        if positional:
            raise TypeError(
                f"`Subscription` takes only keyword arguments, and {_WAKE_STREAM_REMOVED}"
            )
        return super().__new__(cls)

    def __post_init__(self) -> None:
        if isinstance(self.streams, str):
            raise TypeError("`streams` must be a list of names")
        if not (self.pattern or self.streams):
            raise ValueError("a subscription needs a `pattern` or `streams`")
        if isinstance(self.pattern, str) and looks_like_url(self.pattern):
            raise ValueError('`pattern` matches names, as "jobs/*" does, and is not a URL')
        if self.start not in (None, "-1", "now"):
            raise ValueError('`start` must be "-1" or "now"')


@dataclass(frozen=True)
class Skipped:
    """Data was trimmed or deleted, or has expired, before a handler finished it."""

    stream: str
    """The name of the stream."""

    start_offset: str
    """The offset at which the removed data began."""

    offset: str
    """The offset after the removed data."""

    others: int = 0
    """The number of further streams with removed data, if they were too many to name."""


@dataclass(frozen=True)
class Failed:
    """A batch could not be read or handled, or its output not stored. Other streams continue."""

    stream: str
    """The name of the stream."""

    error: Exception
    """The exception of the handler, a `StreamError`, or a `TimeoutError` after `timeout`."""

    failures: int
    """The number of failures at this offset in all workers, from 1."""

    pause: float
    """Seconds until the stream is tried again."""


@dataclass(frozen=True)
class Settings:
    """The checked arguments of `work`."""

    credentials: Credentials
    headers: Headers
    create: Subscription | None
    concurrency: int
    single: bool | Literal["request"]
    page_size: int
    lease: float | None
    exclusive: bool
    name: str
    timeout: float
    grace: float
    retry_pause: float
    is_stopped: Callable[[], bool]
    until_idle: bool
    on_event: Callable[[Skipped | Failed], object]
    on_status: Callable[[Status], object]
    context: contextvars.Context
