"""From the body of a response to stored blocks, and back to the body for a client. No I/O; see
`sdk/FORMAT.md`.
"""

from __future__ import annotations

import codecs
import itertools
import json
import re
from collections.abc import Callable
from typing import Literal

from .events import (
    CONTENT_TYPE,
    FAILURE,
    HEARTBEAT,
    Ending,
    Format,
    Splitter,
    as_error,
    check_size,
    detect,
    ending_of,
    event_id,
    is_event,
    last_event,
    plain_ending,
)
from .values import encode

Kind = Literal["events", "lines", "text"]

NOTE = b": streamkeeper note "
END_REQUEST = b": streamkeeper ending "
END = "end"
"""Stands for the number in the id of a last event whose position differs between clients."""

BODY_BEGINS = b": streamkeeper body begins\n"
BODY_ENDS = b": streamkeeper body ends\n"
"""These enclose a body with comments. Only `resumableFetch` receives them."""

_EXACT = b": streamkeeper exact "
_WRAPPED = b"event: streamkeeper\ndata: "
_UNSTORED = b": streamkeeper unstored\n"
_FIRST_FIELD = re.compile(rb"^(?=[^:\r\n].*\n\r?\n)", re.MULTILINE | re.DOTALL)
"""The start of the first line that belongs to a complete event and is no comment."""
_LINE_TYPES = [
    f"application/{prefix}{name}"
    for prefix in ("", "x-")
    for name in ("ndjson", "jsonl", "jsonlines")
]
_UNFINISHED = re.compile(rb'$|\{|\[(?![\w ]+\])|"[^"]*$')
"""No data, or the start of JSON. Words such as `END`, `[DONE]` or `[ERROR] no credit` count as
whole.
"""
_OTHER_CHARSET = re.compile(r'charset=(?!"?(utf-?8|us-ascii))', re.IGNORECASE)
_BOUNDARIES = {"events": re.compile(rb"(?:\r\n|\r(?!\n)|\n){2}"), "lines": re.compile(rb"\n")}


def kind_of(content_type: str) -> Kind | None:
    """The way to cut a body of this type; `None` if it cannot be kept."""
    essence = content_type.partition(";")[0].strip().lower()
    if essence == CONTENT_TYPE:
        return "events"
    if _OTHER_CHARSET.search(content_type):
        return None
    return "lines" if essence in _LINE_TYPES else "text" if essence == "text/plain" else None


def is_cut(rest: bytes) -> bool:
    """Whether a body of events that ends with these bytes lacks a part of its data, as far as that
    shows.
    """
    lines = rest.split(b"\n")
    data = b"\n".join(line[5:] for line in lines if line.startswith(b"data:"))
    if (
        not lines[-1]
        or not b"data:".startswith(lines[-1][:5])
        or not _UNFINISHED.match(data.strip())
    ):
        return False
    try:
        return not isinstance(json.loads(data), (dict, list))
    except (ValueError, RecursionError):
        return True


class ExactSplitter:
    """Like `Splitter`, but a client gets the same bytes back from its blocks."""

    def __init__(self, content_type: str) -> None:
        self.declaration = _EXACT + content_type.encode() + b"\n\n"
        self.rest = bytearray()
        self._boundary = _BOUNDARIES.get(kind_of(content_type) or "")
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")

    def feed(self, data: bytes) -> list[bytes]:
        """Returns the blocks that this piece completes. Raises `event_too_large`."""
        if not self._boundary:
            return self._wrap([data])
        searched = max(len(self.rest) - 3, 0)
        self.rest += data
        ends = [0, *(found.end() for found in self._boundary.finditer(self.rest, searched))]
        pieces = [bytes(self.rest[start:end]) for start, end in itertools.pairwise(ends)]
        del self.rest[: ends[-1]]
        check_size(len(self.rest))
        return self._wrap(pieces)

    def finish(self) -> list[bytes]:
        """Returns what is left."""
        return self._wrap([bytes(self.rest)], is_last=True)

    def _wrap(self, pieces: list[bytes], is_last: bool = False) -> list[bytes]:
        texts = (self._decoder.decode(piece, is_last) for piece in pieces)
        # Bytes that are not UTF-8 become escapes of lone surrogates.
        quoted = [
            json.dumps(text, ensure_ascii=False).encode(errors="backslashreplace")
            for text in texts
            if text
        ]
        check_size(len(_WRAPPED) + max(map(len, quoted), default=0))
        return [_WRAPPED + text + b"\n\n" for text in quoted]


class Rendering:
    """Makes a client's body of the stored data of an answer, from its start. It learns the type on
    the way.
    """

    def __init__(
        self,
        format: Format | None,
        incarnation: str | None,
        exact: bool,
        keep_alive: bool | None,
        *,
        ahead: int | None = None,
        own_last_event: Callable[[Ending], bytes] | None = None,
    ) -> None:
        """For an answer with `run_ahead`, `ahead` is the number of events that the client has."""
        self.format = format
        self.content_type = CONTENT_TYPE
        self.kind: Kind = "events"
        self.ending: Ending | None = None
        self.is_typed = False
        """Whether `content_type` is final."""
        self.may_be_text = exact and not format
        """Whether the client may expect another type than events, and so may not understand a last
        event.
        """
        self.is_ending = False
        """Whether the writer was asked to end the answer."""
        self.has_failure = False
        """Whether the application has reported an error."""
        self._ahead = ahead
        self._own_last_event = own_last_event
        self.has_ended = False
        """Whether the client has received a last event in place of the stored one."""
        self.has_own_end = False
        """Whether that event is the application's."""
        self.is_exact = exact
        self._is_declared = False
        self._keep_alive = keep_alive
        self._splitter = Splitter()
        self._id = f"id: {incarnation}:".encode()
        self._count = 0

    @property
    def heartbeat(self) -> bytes:
        """Data that keeps a connection open, and means nothing to its client. May be empty."""
        if not self.is_exact:
            return b"" if self._keep_alive is False else HEARTBEAT[:-1]
        return (
            {"events": HEARTBEAT, "lines": b"\n", "text": b""}[self.kind]
            if self._keep_alive
            else b""
        )

    @property
    def exact_type(self) -> str | None:
        """The content type, if the answer is stored as an exact one."""
        return self.content_type if self._is_declared else None

    @property
    def is_client_ahead(self) -> bool:
        """Whether the client has events that the stored data has not reached."""
        return not self.has_ended and self._count < (self._ahead or 0)

    def expect(self, content_type: str) -> None:
        """Prepares for an exact answer of this type."""
        self.content_type = content_type
        self.kind = kind_of(content_type) or "text"
        self.is_exact = True
        self.may_be_text = self.kind != "events"

    def feed(self, data: bytes) -> list[bytes]:
        """Returns the pieces for the client, each with at most one event."""
        pieces: list[bytes] = []
        for block in self._splitter.feed(data):
            if self.has_ended:
                break
            if not block.startswith(b":") or is_event(block):
                pieces.append(self._event(block))
            elif block == HEARTBEAT:
                pieces.append(self.heartbeat if self.is_typed or not self.is_exact else b"")
            elif block.startswith(_EXACT) and not self.is_typed:
                self.expect(block[len(_EXACT) :].partition(b"\n")[0].decode("latin-1"))
                self.is_typed = self._is_declared = True
                pieces.clear()
            elif block.startswith(END_REQUEST):
                self.is_ending = True
            else:
                self.has_failure = self.has_failure or block == FAILURE
                if not self.is_exact and not block.startswith(NOTE):
                    # Some clients take a blank line after a comment for an event without data.
                    pieces.append(block[:-1])
        return pieces

    def end(self, ending: Ending) -> bytes:
        """The last piece for an ending that is not stored. It has no id: a reconnection must not
        continue after it.
        """
        return b"" if self.has_ended else self._last(ending, None)

    def end_unstored(self) -> bytes:
        """The last piece for a client that has text which was never stored."""
        return self._last(as_error(self.ending), END)

    def mark_unstored(self, last: bytes) -> bytes:
        """Lets `resumableFetch` recognize a repetition of an exact last event, which has no
        comment. The mark is inside the event, so a broken connection cannot separate them.
        """
        needs_mark = self.is_exact and self.kind == "events"
        return _FIRST_FIELD.sub(_UNSTORED, last, count=1) if needs_mark else last

    def _last(self, ending: Ending, number: str | None) -> bytes:
        own = self._own_last_event(ending) if self._own_last_event else b""
        self.ending = ending
        self.has_ended = True
        self.has_own_end = bool(own)
        # The application's client understands the application's last event.
        self.may_be_text = self.may_be_text and not own
        if own and self.is_exact:
            return own
        if self.kind != "events":
            return self._last_line(ending)
        last = last_event(ending, self.format)
        if self.is_exact:
            return last.partition(b"\n")[2]
        if own:
            last = b": streamkeeper %b\n%b\n\n" % (ending.encode(), own.lstrip())
        return b"".join(self._with_id(block, number) for block in Splitter().feed(last))

    def _last_line(self, ending: Ending) -> bytes:
        return encode(plain_ending(ending)) + b"\n" if self.kind == "lines" else b""

    def _event(self, block: bytes) -> bytes:
        self.is_typed = True
        if block.startswith(b":") and (ending := ending_of(block)):
            self.ending = ending
            if self.is_client_ahead:
                return self.end_unstored()
            if self._ahead is not None or self._own_last_event:
                return self._last(ending, END)
            if self.kind != "events":
                return self._last_line(ending)
            block = block.partition(b"\n")[2] if self.is_exact else block
        if self.ending and self.kind != "events":
            return b""
        if not self.ending and self.kind == "events":
            self.may_be_text = False
        if self._is_declared:
            block = unwrap(block)
        if not self.format and self.kind == "events":
            self.format = detect(Splitter().feed(block))
        self._count += 1
        if self._ahead and self._count <= self._ahead:
            return b""
        return block if self.is_exact else self._with_id(block, str(self._count))

    def _with_id(self, block: bytes, number: str | None) -> bytes:
        has_id = (b"\nid" in block or block.startswith(b"id")) and event_id(block) is not None
        if has_id or not number:
            return block
        if self.format == "ag-ui":
            # The client of TanStack AI gives an id to the data after it, and would get one event
            # twice when it joins.
            return b"%b%b\n%b" % (self._id, number.encode(), block)
        return b"%b%b%b\n\n" % (block[:-1], self._id, number.encode())


def unwrap(block: bytes) -> bytes:
    """The application's bytes in a block of an exact answer."""
    if not block.startswith(_WRAPPED):
        return block
    try:
        return str(json.loads(block[len(_WRAPPED) :])).encode(errors="surrogateescape")
    except ValueError:
        return block
