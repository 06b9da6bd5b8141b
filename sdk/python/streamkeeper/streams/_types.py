"""The values that a reader delivers."""

from __future__ import annotations

import builtins
from dataclasses import dataclass, field, fields
from typing import Any, Literal, get_args

from ._errors import StreamError

Kind = Literal["messages", "text", "bytes"]

Members = dict[Kind, Any]
"""The members that can be read, with their data. The first one is the `kind`."""


@dataclass(frozen=True, init=False, repr=False)
class Data:
    """The data of a stream, in the member that fits its type. Any other one raises a `TypeError`,
    because an empty one would hide the data. They are no fields, so a copy reads none of them.
    """

    _members: Members = field(kw_only=True)
    _content_type: str = field(kw_only=True)

    def __init__(
        self,
        messages: list[Any] | None = None,
        text: str | None = None,
        bytes: builtins.bytes | None = None,
        *,
        _members: Members | None = None,
        _content_type: str = "",
    ) -> None:
        if not (messages is None and text is None and bytes is None):
            given: Members = {"messages": messages, "text": text, "bytes": bytes}
            _members = {kind: data for kind, data in given.items() if data is not None}
        vars(self).update(_members=_members or {}, _content_type=_content_type)

    @property
    def kind(self) -> Kind | None:
        """The member that has the data: `"messages"`, `"text"` or `"bytes"`. Reading another one
        raises a `TypeError`. It is `None` if there is no data and the server has not named the
        stream's type, as in an update that has only a status. All members are then empty.
        """
        return next(iter(self._members), None)

    @property
    def messages(self) -> list[Any]:
        """The messages of an `application/json` stream, without erased ones.
        An integer with more digits than Python converts (4,300) is a `Decimal`.
        """
        messages: list[Any] = self._member("messages", [])
        return messages

    @property
    def text(self) -> str:
        """The text of a `text/*` stream, with its line endings. A character that two appends split
        arrives with the second one. Erased text arrives as spaces.
        """
        text: str = self._member("text", "")
        return text

    @property
    def bytes(self) -> builtins.bytes:
        """The data of any other stream, and text whose charset is neither UTF-8 nor a single-byte
        one.
        """
        data: builtins.bytes = self._member("bytes", b"")
        return data

    def _member(self, wanted: Kind, empty: object) -> Any:
        if not self._members or wanted in self._members:
            return self._members.get(wanted, empty)
        message = (
            f"the stream's type is {self._content_type or 'another one'}, so its data is in "
            f"`{self.kind}`, not in `{wanted}`"
        )
        if self.kind == "bytes" and self._content_type.lower().startswith("text/"):
            message += ". Only UTF-8 and single-byte charsets are decoded"
        raise TypeError(message)

    def __dir__(self) -> list[str]:
        """Omits the members that raise, because debuggers and mocks read all of these."""
        refused = set(get_args(Kind)) - self._members.keys() if self._members else set()
        return [name for name in super().__dir__() if name not in refused]

    def __repr__(self) -> str:
        public = {it.name: getattr(self, it.name) for it in fields(self) if it.name[0] != "_"}
        shown = (f"{name}={value!r}" for name, value in [*public.items(), *self._members.items()])
        return f"{type(self).__name__}({', '.join(shown)})"


@dataclass(frozen=True, init=False, repr=False)
class Batch(Data):
    """The next data of one stream. The stream's type decides which member contains it, and `kind`
    names that member. It is empty if the batch only reports that the reader is up to date.

    To make one for a test, pass that member: `Batch("0", True, messages=[1])`.
    """

    offset: str
    """The offset after this batch. Pass it to `follow` to continue there."""

    up_to_date: bool
    """Whether the reader has received everything that was stored so far."""

    def __init__(self, offset: str, up_to_date: bool, *data: Any, **named_data: Any) -> None:
        super().__init__(*data, **named_data)
        vars(self).update(offset=offset, up_to_date=up_to_date)


@dataclass(frozen=True, init=False, repr=False)
class Update(Data):
    """New data of one of many streams, a change of its status, or both. The data is in `messages`,
    `text` or `bytes`, as in a `Batch`.

    Text that is not whole UTF-8, such as a character that two appends split, may arrive as `bytes`
    too. `text` is complete without them.
    """

    stream: str
    """The name of the stream."""

    offset: str | None
    """The stream's own offset after the data, for `follow`."""

    status: str | None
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

    def __init__(
        self,
        stream: str,
        offset: str | None = None,
        status: str | None = None,
        *data: Any,
        **named_data: Any,
    ) -> None:
        super().__init__(*data, **named_data)
        vars(self).update(stream=stream, offset=offset, status=status)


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
