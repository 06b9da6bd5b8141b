"""The values that a worker takes and delivers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from .._types import Batch, Status, UndecodedBatch


@dataclass(frozen=True)
class WorkBatch(Batch):
    """New data of one stream. It is never empty."""

    start_offset: str = ""
    """The offset before this batch."""


class _UndecodedWorkBatch(UndecodedBatch, WorkBatch):
    pass


def work_batch(page: Batch, start_offset: str) -> WorkBatch:
    kind = _UndecodedWorkBatch if isinstance(page, UndecodedBatch) else WorkBatch
    return kind(**vars(page), start_offset=start_offset)


@dataclass(frozen=True)
class Subscription:
    """The configuration of a subscription. It needs a `pattern`, `streams`, or both."""

    wake_stream: str
    """The name of the JSON stream on which the server announces work. If it is missing, it is
    created with a limit of 1,000 messages.
    """

    pattern: str | None = None
    """Selects streams by name: `*` matches one path segment, and `**` any number."""

    streams: Sequence[str] = ()
    """The names of streams. They need not exist yet."""

    lease: float | None = None
    """Seconds after which the work of a silent worker goes to another one, from 1 to 600. The
    default is 30.
    """

    def __post_init__(self) -> None:
        if isinstance(self.streams, str):
            raise TypeError("`streams` must be a list of names")
        if not (self.wake_stream and (self.pattern or self.streams)):
            raise ValueError("a subscription needs a `wake_stream`, and a `pattern` or `streams`")
        if self.wake_stream.startswith("/"):
            raise ValueError("`wake_stream` is a stream's name, and must not begin with a slash")


@dataclass(frozen=True)
class Skipped:
    """Data was trimmed, or deleted after the claim, before the handler received it."""

    stream: str
    """The name of the stream."""

    start_offset: str
    """The offset at which the removed data began."""

    offset: str
    """The offset after the removed data."""


@dataclass(frozen=True)
class Failed:
    """A batch could not be read, handled or acknowledged. Other streams continue."""

    stream: str
    """The name of the stream."""

    error: Exception
    """The exception of the handler, or a `StreamError`."""

    failures: int
    """The number of times that this worker has failed at this offset, from 1."""

    pause: float
    """Seconds until this worker tries the stream again."""


Handler = Callable[[str, WorkBatch], Awaitable[object]]


@dataclass(frozen=True)
class Settings:
    """The checked arguments of `work`. The callbacks raise no exception."""

    create: Subscription | None
    concurrency: int
    name: str
    retry_pause: float
    is_stopped: Callable[[], bool]
    on_event: Callable[[Skipped | Failed], None]
    on_status: Callable[[Status], None]
