"""Checks the body of a POST and the query of a GET. The browser is not trusted, so only known
members are copied.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import parse_qs

from ._errors import invalid
from ._extensions import problem_of
from ._json import Members, is_deeper, member
from ._types import ChatFormat, Message

_MAX_DEPTH = 64
_MAX_TITLE_LENGTH = 200
_MAX_STORED_DEPTH = 124
"""The server's limit, less the two levels that a record adds around a message."""


@dataclass(frozen=True)
class Request:
    """A turn, a stop, or pending answers. `id` names its message."""

    kind: str
    id: str
    tab: str = ""
    seen: str | None = None
    last_seen: str | None = None
    body: Members = field(default_factory=dict)
    message: Message = field(default_factory=dict)
    answers: list[Any] = field(default_factory=list)
    replaces: str | None = None


class Position(NamedTuple):
    """The part of a chat that a tab has."""

    tab: str | None
    offset: str | None
    events: int | None
    is_live: bool
    takes_deltas: bool
    newest: int | None
    before: int | None


def parse_request(format: ChatFormat, json: object) -> Request:
    """Raises `invalid_request`."""
    if not isinstance(json, dict):
        raise invalid("the body must be a JSON object")
    if is_deeper(json, _MAX_DEPTH):
        raise invalid(f"the body has more than {_MAX_DEPTH} levels")
    kind = member(json, "kind")
    body = json.get("body", {})
    if kind == "stop":
        return Request(kind, _identifier(json, "id"))
    if kind not in ("ask", "edit", "continue", "regenerate", "answer"):
        raise invalid("`kind` must be ask, edit, continue, regenerate, answer or stop")
    if not isinstance(body, dict):
        raise invalid("`body` must be an object")
    # The application chooses the ids of its own messages, so this one may be any text.
    last_seen = json.get("lastSeen")
    if not isinstance(last_seen, str | None):
        raise invalid("`lastSeen` must be text")
    common = (
        _identifier(json, "tab"),
        None if json.get("seen") is None else _identifier(json, "seen"),
        last_seen,
        body,
    )
    if kind == "regenerate":
        return Request(kind, _identifier(json, "id"), *common)
    if kind in ("continue", "answer"):
        return Request(kind, _identifier(json, "id"), *common, answers=_list(json.get("answers")))
    message = member(json, "message")
    if member(message, "role") != "user":
        raise invalid("`message` must have the role `user`")
    id = _identifier(message, "id", "message.")
    question = format.question(message)
    if kind == "ask":
        return Request(kind, id, *common, question, _list(member(json, "answers", [])))
    replaces = None if json.get("replaces") is None else _identifier(json, "replaces")
    return Request(kind, id, *common, question, replaces=replaces)


def _list(answers: object) -> list[Any]:
    if isinstance(answers, list):
        return answers
    raise invalid("`answers` must be an array")


def parse_messages(format: ChatFormat, json: object) -> list[Message]:
    """Checks the application's messages. They are trusted, so all their members remain."""
    if not isinstance(json, list):
        raise invalid("`messages` must be an array")
    ids: set[str] = set()
    for index, message in enumerate(json):
        if problem := _problem_of(format, message, ids):
            raise invalid(f"`messages[{index}]` {problem}")
        if message.get("id"):
            ids.add(message["id"])
    if json and not ids:
        raise invalid("at least one message must have an `id`")
    return [format.repair(message) for message in json]


def _problem_of(format: ChatFormat, message: Any, earlier_ids: set[str]) -> str | None:
    """The reason why a message of the application cannot be stored, if there is one."""
    if member(message, "role") not in ("system", "user", "assistant"):
        return "must have the role `system`, `user` or `assistant`"
    if not isinstance(member(message, "id", ""), str):
        return "must have text as its `id`"
    if message.get("id") in earlier_ids:
        return "has the `id` of an earlier message"
    if is_deeper(message, _MAX_STORED_DEPTH):
        return f"has more than {_MAX_STORED_DEPTH} levels"
    return problem_of(format, message)


def parse_title(title: object) -> str:
    """A title in one line. Raises `invalid_request`."""
    line = re.sub(r"[\x00-\x20\x7f-\x9f]+", " ", title).strip(" ") if isinstance(title, str) else ""
    if 0 < len(line) <= _MAX_TITLE_LENGTH:
        return line
    raise invalid(f"a title must be text of 1 to {_MAX_TITLE_LENGTH} characters")


def parse_position(query: str) -> Position:
    """Raises `invalid_request`."""
    given = {name: values[0] for name, values in parse_qs(query, keep_blank_values=True).items()}
    offset = given.get("offset")
    if offset is not None and not re.fullmatch(r"-1|[0-9]{16}_[0-9]{16}", offset):
        raise invalid("`offset` must be the offset of a frame")

    def count(name: str) -> int | None:
        if name in given and not re.fullmatch(r"[0-9]{1,9}", given[name]):
            raise invalid(f"`{name}` must be a whole number")
        return int(given[name]) if name in given else None

    newest = count("newest")
    return Position(
        tab=given.get("tab"),
        offset=offset,
        events=count("events"),
        is_live=given.get("live") != "false",
        takes_deltas=given.get("deltas") == "true",
        newest=None if newest is None else max(newest, 1),
        before=count("before"),
    )


def _identifier(members: Members, name: str, path: str = "") -> str:
    value = members.get(name)
    if isinstance(value, str) and re.fullmatch(r"[!-~]{1,128}", value):
        return value
    raise invalid(f"`{path}{name}` must have 1 to 128 visible ASCII characters")
