"""The values that a reader delivers."""

from __future__ import annotations

import builtins
from dataclasses import dataclass, field
from typing import Any

from ._errors import StreamError


@dataclass(frozen=True)
class Batch:
    """The next data of one stream. The stream's type decides which member contains it; the others
    are empty. All are empty if the batch only reports that the reader is up to date.
    """

    offset: str
    """The offset after this batch. Pass it to `follow` to continue there."""

    up_to_date: bool
    """Whether the reader has received everything that was stored so far."""

    messages: list[Any] = field(default_factory=list)
    """The messages of an `application/json` stream, without erased ones. The exceptions are erased
    messages of one or four bytes, which cannot be told from the values `0` and `None`. An integer
    with more digits than Python converts (4,300) is a `Decimal`.
    """

    text: str = ""
    """The text of a `text/*` stream, with its line endings. A character that two appends split
    arrives with the second one. Erased text arrives as spaces.
    """

    bytes: builtins.bytes = b""
    """The data of any other stream, and text whose charset is neither UTF-8 nor a single-byte one.
    With such text, reading `text` raises a `TypeError`.
    """


class UndecodedBatch(Batch):
    """An empty text would hide the data from a program that expects it there."""

    @property
    def text(self) -> str:
        raise TypeError(
            "`text` is only for UTF-8 and single-byte charsets. Decode `bytes` yourself"
        )

    @text.setter
    def text(self, _: str) -> None:
        """Only `__init__` calls this."""

    def __repr__(self) -> str:
        return f"Batch({self.offset!r}, up_to_date={self.up_to_date}, bytes={self.bytes!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Batch) and vars(self) == vars(other)


@dataclass(frozen=True)
class Update:
    """New data of one of many streams, a change of its status, or both.

    Text that is not whole UTF-8, such as a character that two appends split, may arrive as `bytes`
    too. `text` is complete without them, unless the charset is neither UTF-8 nor a single-byte one.
    """

    stream: str
    """The name of the stream."""

    offset: str | None = None
    """The stream's own offset after the data, for `follow`."""

    status: str | None = None
    """The change of the status, if there is one. Later servers may send other values.

    * `closed`: the stream is closed, and all its data was delivered.
    * `deleted`: it was deleted or has expired. If it is created again, it is followed again.
    * `missing`: it does not exist. It is followed once it is created.
    * `forbidden`: the credential may not read it.
    * `trimmed`: unread data was removed. The stream continues at `offset`.
    * `replaced`: a loss of data has undone messages that were delivered. The stream continues at
      `offset`, which may be its beginning. Discard your copy, and read the part before that offset
      again.
    * `unavailable`: the server cannot read it now, and keeps trying.
    * `too_many_streams`: it is new, and exceeds the server's limit for one connection.
    """

    messages: list[Any] = field(default_factory=list)
    """As in a `Batch`."""

    text: str = ""
    """As in a `Batch`."""

    bytes: builtins.bytes = b""
    """As in a `Batch`."""


@dataclass(frozen=True)
class Updates:
    """The next updates of many streams."""

    offset: str
    """The position in all streams after these updates. Pass it to `follow_many`."""

    up_to_date: bool
    """Whether the reader has received everything that was stored so far."""

    updates: list[Update] = field(default_factory=list)
    """The updates, in order. Empty if they only report that the reader is up to date."""

    deleted_except: list[str] | None = None
    """If streams were deleted between two connections: the names of those that remain. Deleted
    streams that this loop has delivered receive the status `deleted`. If you began at a stored
    offset, discard your copies of the other streams that are not in this list.
    """


@dataclass(frozen=True)
class Status:
    """The state of a reader's connection."""

    connected: bool
    """Whether the reader is connected. If it is not, it keeps trying."""

    error: StreamError | None = None
    """The reason why it is not connected."""
