"""The limits on what a page may write, which chats and `merge_question` share. No I/O.

A page speaks only for its user: never for the application, the model, or a tool that runs on the
server. The npm package's untrusted.ts has the same rules.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Any
from urllib.parse import urlsplit

from .options import require

Members = dict[str, Any]

PART_RULE = (
    "each part of a question must be text, data, or a file with a data:, http: or https: URL"
)


def members_of(value: object) -> Members:
    """The members of a JSON object. Any other value has none."""
    return value if isinstance(value, dict) else {}


def any_parts(message: object) -> list[Any]:
    """The parts of a message, which may be any JSON values."""
    parts = members_of(message).get("parts")
    return parts if isinstance(parts, list) else []


def question_part(given: object, stored: Sequence[Members]) -> Members | None:
    """The stored form of a part of a question. `None` if it breaks `PART_RULE`.

    Options for the provider are left out: they could change the message's role, or name the files
    of other users. The questions of the history `stored` may have links of any scheme.
    """
    part = {name: value for name, value in members_of(given).items() if value is not None}
    kind = part.get("type")
    if kind == "text" and _are_texts(part.get("text")):
        return _pick(part, "type", "text")
    url = part.get("url", 0)
    is_file = kind == "file" and _are_texts(url, part.get("mediaType"), part.get("filename", ""))
    if is_file and (_is_file_url(url) or any(_has_link(message, url) for message in stored)):
        return _pick(part, "type", "mediaType", "filename", "url")
    if _are_texts(kind, part.get("id", "")) and str(kind).startswith("data-"):
        return {**_pick(part, "type", "id"), "data": part.get("data")}
    return None


def checked_tools(names: Collection[str]) -> list[str]:
    """The option `browser_tools`."""
    is_valid = isinstance(names, Collection) and not isinstance(names, str) and _are_texts(*names)
    require(is_valid, "browser_tools must be a list of tool names")
    return list(names)


def tool_name(call: Members) -> str:
    """The name of a call's tool."""
    kind = str(call.get("type"))
    return str(call.get("toolName")) if kind == "dynamic-tool" else kind[len("tool-") :]


def problem_of_result(call: Members, browser_tools: Collection[str]) -> str | None:
    """The reason why a page must not give a stored call its result, if there is one."""
    if (name := tool_name(call)) in browser_tools:
        return None
    return (
        f"a page cannot send a result of the tool `{name}`, "
        "because the route does not list it in `browser_tools`"
    )


def is_unverified(message: object) -> bool:
    """Whether the text of an answer comes from a page, so the model may never have written it."""
    members = members_of(message)
    is_marked = members_of(members.get("metadata")).get("isUnverified") is True
    return is_marked and members.get("role") == "assistant"


def _are_texts(*values: object) -> bool:
    return all(isinstance(value, str) for value in values)


def _pick(members: Members, *names: str) -> Members:
    return {name: members[name] for name in names if name in members}


def _has_link(message: object, url: str) -> bool:
    is_question = members_of(message).get("role") == "user"
    return is_question and any(members_of(part).get("url") == url for part in any_parts(message))


def _is_file_url(url: str) -> bool:
    if not url.startswith(("http://", "https://")):
        return url.startswith("data:") and "," in url
    try:
        parts = urlsplit(url)
        return parts.port != 0 and bool(re.fullmatch(r"[\w.:-]+", parts.hostname or ""))
    except ValueError:
        return False
