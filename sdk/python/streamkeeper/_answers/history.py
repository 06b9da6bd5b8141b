"""The messages of a chat, in a JSON stream beside its answer.

A record `{"from": N, "messages": [...]}` replaces all messages from number N on, so each one is
stored once.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from .errors import AnswerError
from .names import history_of
from .options import require
from .store.stream import MISSING, START, Incarnation, Page, Stream
from .values import encode, jsonable, well_formed

_JSON = {"content-type": "application/json"}
_MAX_ROUNDS = 20

Change = Callable[[list[Any]], Sequence[object] | None]


async def load(answer: Stream) -> list[Any]:
    """The saved messages."""
    messages, _ = await _read(history_of(answer), answer.options.start_timeout)
    return messages


async def update(
    answer: Stream, change: Change, is_current: Callable[[], Awaitable[bool]]
) -> list[Any] | None:
    """Changes the history by a function. Returns the messages as they are stored, or `None`."""
    return await _write(answer, lambda saved: changed(change, saved), is_current)


def changed(change: Change, saved: list[Any]) -> list[Any] | None:
    """Calls the function of an `update`, and returns its messages as JSON values, or `None`."""
    usage = "update takes a function that returns a list or None"
    require(callable(change), usage)
    messages = change(saved)
    require(messages is None or isinstance(messages, (list, tuple)), usage)
    return None if messages is None else as_stored(messages)


async def _write(
    answer: Stream,
    change: Callable[[list[Any]], list[Any] | None],
    is_current: Callable[[], Awaitable[bool]],
) -> list[Any] | None:
    history = history_of(answer)
    retry_for = answer.options.retry_timeout
    for _ in range(_MAX_ROUNDS):
        saved, end = await _read(history, retry_for)
        # Checked after the read: if a newer answer saves from now on, the append below is refused.
        if not await is_current():
            return None
        # They are compared as JSON, because `True == 1` in Python.
        before = [encode(message) for message in saved]
        if (wanted := change(saved)) is None:
            return None
        differences = (n for n, (a, b) in enumerate(zip(before, wanted)) if a != encode(b))
        common = next(differences, min(len(before), len(wanted)))
        if common == len(before) == len(wanted):
            return wanted
        if end is None:
            await history.request("PUT", retry_for, headers=_JSON)
            continue
        record = encode({"from": common, "messages": wanted[common:]})
        retries = history.retries
        response = await history.request(
            "POST",
            retry_for,
            headers={**_JSON, "if-match": end.offset},
            incarnation=end.incarnation,
            body=record,
            accept=(412, *MISSING),
        )
        if response.is_success:
            return wanted
        # The refusal may be due to an earlier attempt whose response was lost.
        if history.retries > retries and await _is_stored_at(history, end.offset, record):
            return wanted
    raise AnswerError(
        "refused", f"POST {history.url}: other clients keep changing the history. Nothing was saved"
    )


async def _is_stored_at(history: Stream, offset: str, record: bytes) -> bool:
    """Whether a record follows an offset."""
    page = await history.read(offset, history.options.retry_timeout)
    return bool(page and [encode(first) for first in json.loads(page.data)[:1]] == [record])


async def delete(answer: Stream) -> None:
    """Deletes the history, unless its stream has other data."""
    history = history_of(answer)
    _, end = await _read(history, answer.options.start_timeout)
    if end:
        await Incarnation(history, end.incarnation, end.offset, end.content_type).delete()


def apply(messages: list[Any], page: bytes) -> bool:
    """Changes the messages by a page of records. Returns whether these are records of a history."""
    try:
        for record in json.loads(page):
            # An erased record may be null.
            if record is not None:
                start = record["from"]
                added = record["messages"]
                if (
                    type(start) not in (int, float)
                    or start < 0
                    or start % 1
                    or not isinstance(added, list)
                ):
                    return False
                messages[int(start) :] = added
    except (ValueError, LookupError, TypeError):
        return False
    return True


def as_stored(messages: Sequence[object]) -> list[Any]:
    """A copy as JSON values. UTF-8 cannot encode halves of surrogate pairs, which a browser sends
    for a cut emoji.
    """
    if isinstance(messages, (str, bytes)) or not isinstance(messages, Sequence):
        raise AnswerError("invalid_option", "save takes the list of all messages of the chat")
    try:
        text = json.dumps(list(messages), ensure_ascii=False, allow_nan=False, default=jsonable)
    except (TypeError, ValueError) as error:
        raise AnswerError(
            "invalid_option", f"save takes messages that are JSON values: {error}"
        ) from error
    return list(json.loads(well_formed(text)))


async def _read(history: Stream, retry_for: float) -> tuple[list[Any], Page | None]:
    """The messages, and the last page if the stream exists."""
    messages: list[Any] = []
    offset = START
    while page := await history.read(offset, retry_for):
        if not apply(messages, page.data):
            raise AnswerError(
                "refused", f"GET {history.url}: this stream is not the history of a chat"
            )
        if page.up_to_date:
            return messages, page
        offset = page.offset
    return [], None
