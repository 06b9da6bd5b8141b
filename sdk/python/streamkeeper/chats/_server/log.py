"""Reads the log of a chat, and appends to it if it has not changed. An `Incarnation` stands for a
log up to its offset.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple, TypeVar

from ..._answers.errors import AnswerError
from ..._answers.store.stream import MISSING, START, Incarnation, Page, Stream
from ..._client.responses import Reply
from .._json import as_stored, is_equal, serialize
from .._records import EMPTY, Record

T = TypeVar("T")

JSON_TYPE = {"content-type": "application/json"}
LAST = "now-1"
"""The offset before the last record."""

_ROUNDS = 20
_ERASE_SECONDS = 120
"""Time for the server to rewrite the files that have an erased message."""


class ForeignLog(AnswerError):
    """A stream with the name of a log, but with other content."""


def foreign_log(stream: Stream) -> ForeignLog:
    """The refusal to read or change such a stream."""
    return ForeignLog("refused", f"{stream.url} is not the history of a chat. It was not changed")


class Log(NamedTuple):
    """Records up to the end of a log."""

    tail: Incarnation
    records: list[Record | None]
    """`None` is an erased record."""
    size: int = 0
    """The bytes of the records."""

    @property
    def last(self) -> Record:
        """The newest record."""
        return next((record for record in reversed(self.records) if record), EMPTY)


async def request(stream: Stream, method: str, **arguments: Any) -> Reply:
    """A request that is repeated for `start_timeout`."""
    return await stream.request(method, stream.options.start_timeout, **arguments)


async def find(stream: Stream) -> Incarnation | None:
    """The end of a stream, if it exists."""
    return await stream.find(stream.options.start_timeout)


async def read_all(stream: Stream, offset: str = START, wait: float = 0) -> list[Page]:
    """All pages after an offset; none if the stream or that offset is gone. Waits `wait` seconds
    for the first.
    """
    for _ in range(_ROUNDS):
        page = await stream.read(offset, stream.options.start_timeout, wait=wait)
        if not page:
            return []
        pages = [page]
        while page and not page.up_to_date:
            if page := await stream.read(page.offset, stream.options.start_timeout):
                pages.append(page)
        # After a trim or a restore between two pages, the stream still exists.
        if page:
            return pages
    raise _contended(stream)


def tail_of(stream: Stream, pages: list[Page]) -> Incarnation:
    """The end of these pages."""
    return Incarnation(stream, pages[0].incarnation, pages[-1].offset, pages[0].content_type)


def is_json(incarnation: Incarnation) -> bool:
    """Whether a stream has the content type of logs and lists."""
    return incarnation.content_type.partition(";")[0].strip().lower() == JSON_TYPE["content-type"]


def _records_of(stream: Stream, data: bytes) -> list[Record | None]:
    with suppress(ValueError, TypeError, KeyError):
        records: list[Record | None] = list(json.loads(data or b"[]"))
        if all(record is None or _is_record(record) for record in records):
            return records
    raise foreign_log(stream)


def _is_record(record: Record) -> bool:
    start = record["from"]
    return type(start) is int and start >= 0 and isinstance(record["messages"], list)


async def read_log(stream: Stream, offset: str = START, wait: float = 0) -> Log | None:
    """The records after an offset, unless it is gone."""
    pages = await read_all(stream, offset, wait)
    if not pages:
        return None
    records = [record for page in pages for record in _records_of(stream, page.data)]
    log = Log(tail_of(stream, pages), records, sum(len(page.data) for page in pages))
    if records and not is_json(log.tail):
        raise foreign_log(stream)
    return log


async def create_log(stream: Stream, record: Record) -> Incarnation | None:
    """Creates a log with its first record. Returns its end, or `None` if the log exists."""
    return await stream.create(JSON_TYPE["content-type"], body=serialize(record))


async def append(tail: Incarnation, record: Record) -> Incarnation | None:
    """Returns the new end, or `None` if the log no longer ends at `tail`."""
    reply = await request(
        tail.stream,
        "POST",
        headers={**JSON_TYPE, "if-match": tail.offset},
        incarnation=tail.id,
        body=serialize(record),
        accept=(412, *MISSING),
    )
    return replace(tail, offset=reply.headers["stream-next-offset"]) if reply.is_success else None


async def store(tail: Incarnation, record: Record) -> bool:
    """Appends a record, and returns whether it is stored, even if the response was lost."""
    retries = tail.stream.retries
    if await append(tail, record):
        return True
    log = await read_log(tail.stream, tail.offset) if tail.stream.retries > retries else None
    return bool(log and log.records and is_equal(log.records[0], as_stored(record)))


async def trim(tail: Incarnation, position: str) -> None:
    """Deletes the messages before a position."""
    await request(
        tail.stream,
        "PATCH",
        headers={"stream-earliest-offset": position},
        incarnation=tail.id,
        accept=(412, *MISSING),
    )


async def _erase(stream: Stream, what: str, **arguments: Any) -> Reply:
    headers = {"stream-erase": what}
    return await request(
        stream, "PATCH", headers=headers, result="messages", wait=_ERASE_SECONDS, **arguments
    )


async def erase_before(tail: Incarnation, count: int | None = None, where: str = "") -> None:
    """Erases the messages before an end: the newest `count` of them, those of a filter, or all."""
    start = START if count is None else f"{tail.offset}-{count}"
    what = f"{start}..{tail.offset}"
    if where:
        await _erase(tail.stream, f"{what}; filtered", incarnation=tail.id, query={"where": where})
    else:
        await _erase(tail.stream, what, incarnation=tail.id)


async def erase_all(stream: Stream) -> None:
    """Erases all messages of a stream, if it exists. A cluster cannot after a deletion."""
    await _erase(stream, f"{START}..now", accept=MISSING)


async def erase_folder(parent: Stream) -> int:
    """Erases the deleted streams below a name. Returns the server's status: 409 if forks keep some
    of them, and 501 in a cluster.
    """
    return (await _erase(parent.below(""), "deleted-below", accept=(409, 501))).status


async def erase_deleted(stream: Stream, refusals: tuple[int, ...] = ()) -> int:
    """Erases the deleted streams of a name. Returns the server's status, which may be one of
    `refusals`. JetStream cannot, and answers 501.
    """
    accept = (501, *refusals)
    if not stream.url.endswith(("*", "%2A")):
        return (await _erase(stream, "deleted", accept=accept)).status
    # The server refuses a name that looks like a pattern. Its folder includes it.
    folder = Stream(stream.options, stream.url.rpartition("/")[0]).below("")
    return (await _erase(folder, "deleted-below", accept=accept)).status


async def until_decided(stream: Stream, step: Callable[[], Awaitable[T | None]]) -> T:
    """Repeats a step of reading, deciding and appending until it has a result."""
    for _ in range(_ROUNDS):
        if (result := await step()) is not None:
            return result
    raise _contended(stream)


async def unless_forbidden(requests: Awaitable[T]) -> T | None:
    """Returns `None` if the key lacks a grant for these requests."""
    try:
        return await requests
    except AnswerError as error:
        if error.status != 403:
            raise
        return None


async def all_of(*requests: Awaitable[object]) -> None:
    """Waits for all requests, so that none is still in flight when the caller undoes them."""
    for result in await asyncio.gather(*requests, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


def status_of(error: BaseException | None) -> int | None:
    """The status with which the server has refused a request."""
    return error.status if isinstance(error, AnswerError) else None


def _contended(stream: Stream) -> AnswerError:
    message = f"{stream.url} was changed by other requests {_ROUNDS} times in a row"
    return AnswerError("unavailable", message)
