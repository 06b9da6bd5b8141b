"""The names of answers, and the names that the package derives from them.

This module lists all derived names. A caller's name is refused only if it really is one of them:

    NAME/.next       the marker of a waiting question   always refused
    OWNER/.chats     the list of an owner's chats       always refused
    .chats/spare     a copy of that list                always refused
    NAME/history     saved messages, or a chat's log    refused while NAME is in use
    NAME/runs/RUN    one answer of a chat               refused if that run exists

`history` and `runs` are ordinary words, so `["agents", agent, "runs", id]` remains a valid name.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote
from uuid import UUID

from .errors import AnswerError
from .framing import kind_of
from .options import Options
from .store.stream import MISSING, Stream

Name = str | int | UUID | Sequence[str | int | UUID]
"""A path, or a list of its parts. A part cannot contain `/`, so it may come from a user."""

_MARKER = ".next"
_CHAT_LIST = ".chats"
_SPARE = "spare"
_HISTORY = "history"
_RUNS = "runs"

_MAX_NAME_BYTES = 1024
_NOT_IN_PART = re.compile(r"[/\x00-\x1f\x7f-\x9f]")


def marker_of(answer: Stream) -> Stream:
    """The stream that stands for a question while the previous answer still occupies the name."""
    return answer.below(_MARKER)


def history_of(answer: Stream) -> Stream:
    """The stream with the messages of an answer or a chat."""
    return answer.below(_HISTORY)


def run_stream_of(chat: Stream, run: str) -> Stream:
    """The stream with the events of one run of a chat."""
    return chat.below(f"{_RUNS}/{quote(run, safe='')}")


def chat_list_of(owner: Stream) -> Stream:
    """The stream that lists the chats of an owner."""
    return owner.below(_CHAT_LIST)


def spare_of(chat_list: Stream) -> Stream:
    """The stream that holds the rows of a list while a full list is rewritten."""
    return chat_list.below(_SPARE)


def locate(options: Options, name: Name) -> str:
    """The URL of a name. Raises `invalid_name`."""
    given: Any = name.split("/") if isinstance(name, str) else (name,) if _is_id(name) else name
    is_list = isinstance(given, Sequence) and not isinstance(given, (bytes, bytearray))
    parts: list[Any] = [str(part) if _is_id(part) else part for part in given] if is_list else []
    if not parts or not all(isinstance(part, str) for part in parts):
        raise _invalid(name, "a name must be a string or a list of strings")
    if any(part in ("", ".", "..") or _NOT_IN_PART.search(part) for part in parts):
        rule = "a part cannot be empty, '.' or '..', or contain '/' or a control character"
        raise _invalid(name, rule)
    try:
        path = "/".join(parts).encode()
    except UnicodeEncodeError:
        raise _invalid(name, "it is not valid Unicode") from None
    if len(path) > _MAX_NAME_BYTES:
        raise _invalid(name, f"it is longer than {_MAX_NAME_BYTES} bytes")
    return f"{options.url}/{quote(path)}"


def locate_answer(options: Options, name: Name) -> Stream:
    """The stream of an answer. Raises `invalid_name`, also for a name that is always derived."""
    stream = Stream(options, locate(options, name))
    *parent, last = _parts(stream)
    is_spare = last == _SPARE and parent[-1:] == [_CHAT_LIST]
    if last == _CHAT_LIST or is_spare or (last == _MARKER and parent):
        raise _invalid(name, f"the last part {last!r} is reserved")
    return stream


async def refuse_derived(answer: Stream) -> None:
    """Raises `invalid_name` if another name uses this stream. Most names need no request."""
    parts = _parts(answer)
    if len(parts) > 1 and parts[-1] == _HISTORY:
        owner = _ancestor(answer, 1)
        is_derived = await _kind(answer) == "other" or await _kind(owner) == "answer"
    elif len(parts) > 2 and parts[-2] == _RUNS:
        owner = _ancestor(answer, 2)
        is_derived = bool(await _kind(answer)) and await _is_newest_run(owner, parts[-1])
    else:
        return
    if is_derived:
        message = f"{answer.url} is reserved for {owner.url}. Choose another name"
        raise AnswerError("invalid_name", message)


async def _is_newest_run(chat: Stream, run: str) -> bool:
    """Whether the last record of a chat's log names a run. The earlier runs are deleted."""
    reply = await history_of(chat).request(
        "GET", chat.options.start_timeout, query={"offset": "now-1"}, accept=(400, 403, *MISSING)
    )
    return any(f'"{member}":"{run}"'.encode() in reply.body for member in ("run", "end"))


async def _kind(stream: Stream) -> str | None:
    """The caller's key may not cover the stream."""
    reply = await stream.request("HEAD", stream.options.start_timeout, accept=(403, *MISSING))
    if not reply.is_success:
        return None
    return "answer" if kind_of(reply.headers.get("content-type", "")) == "events" else "other"


def _parts(stream: Stream) -> list[str]:
    return stream.url[len(stream.options.url) + 1 :].split("/")


def _ancestor(stream: Stream, levels: int) -> Stream:
    return Stream(stream.options, stream.url.rsplit("/", levels)[0])


def _is_id(value: object) -> bool:
    return isinstance(value, (int, UUID)) and not isinstance(value, bool)


def _invalid(name: object, reason: str) -> AnswerError:
    return AnswerError("invalid_name", f"invalid name {name!r:.200}: {reason}")
