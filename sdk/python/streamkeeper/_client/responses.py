"""Decides whether a response is the server's own. A proxy may send a page with 200, a 404 or a
redirect to its login while the server restarts. The rule keeps no state; sdk/cases/responses.json
has its cases.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from typing import Any, NamedTuple

from .events import has_events

MISSING = (404, 410)
"""Statuses for a stream that is deleted, or whose name belongs to a newer one."""

LIMIT_SECONDS = 10.0

_MISSING_CODE = re.compile(r"stream_|offset_|subscription_|not_found$")
"""Our codes for these statuses. They remain if a proxy removes our headers."""

_MISSING_TEXT = re.compile(
    rb"((source )?stream|fork source) (not found|is gone|is deleted)"
    rb'|{"error":{"code":"SUBSCRIPTION_NOT_FOUND"',
    re.IGNORECASE,
)
"""Other servers of the protocol send no such code, but a sentence. This is the only decision that
rests on the text of another program.
"""

_FINAL = (301, 413, 414, 431)
"""Statuses that no retry changes, whoever has sent them."""

_LONGEST_RETRY_AFTER_SECONDS = 3600.0


class Request(NamedTuple):
    method: str
    url: str
    """Includes the query."""
    headers: Mapping[str, str] = {}
    """They replace the configured headers of the same name, and follow a redirect."""
    body: bytes = b""
    accept: Collection[int] = ()
    """The statuses besides 2xx that are no error."""
    result: str | None = None
    """A member of the JSON that a success contains in place of an offset."""
    limit: float = LIMIT_SECONDS
    """Seconds of each wait for the network. A machine that has lost power reports no error."""
    wait: float = 0
    """Further seconds for which the server may hold the request."""
    is_live: bool = False
    """Whether it asks for server-sent events."""
    is_endless: bool = False
    """Whether it is repeated without a limit. Its caller then waits out a proxy's 401 or 403."""
    is_bulk: bool = False
    """Whether it counts for the limit of concurrent appends."""

    @property
    def is_bound(self) -> bool:
        """Whether it names an incarnation. The server is then Streamkeeper, whose refusals all have
        a header of the protocol or an error code.
        """
        return "stream-incarnation" in self.headers


class Reply:
    """A response. The names of its headers are in lower case."""

    def __init__(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.status = status
        self.is_success = 200 <= status < 300
        self.headers = headers
        self.body = body
        self.is_direct = False
        """Whether it shows that no proxy lies between. The request must have asked for that."""

    def member(self, name: str) -> Any:
        """A member of a JSON body; `None` if there is none."""
        try:
            return json.loads(self.body)[name]
        except (ValueError, LookupError, TypeError):
            return None

    @property
    def problem(self) -> str | None:
        """The server's error code."""
        code = None if self.is_success else self.member("code")
        return code if isinstance(code, str) else None

    @property
    def retry_after(self) -> float:
        """The seconds that `Retry-After` asks for, as a number or as a date; otherwise 0."""
        text = self.headers.get("retry-after", "")
        seconds = 0.0
        if text.isdecimal():
            seconds = float(text)
        elif text:
            with suppress(ValueError, OverflowError, IndexError):
                date = parsedate_tz(text)
                seconds = mktime_tz(date) - time.time() if date else 0
        return min(max(seconds, 0), _LONGEST_RETRY_AFTER_SECONDS)


def is_from_server(request: Request, reply: Reply) -> bool:
    headers = reply.headers
    status = reply.status
    if reply.is_success and request.is_live:
        return _is_marked(headers) if status == 204 else has_events(headers)
    if "stream-next-offset" in headers or "producer-epoch" in headers:
        return True
    if status == 204:
        return request.method != "GET" and _is_marked(headers)
    if reply.is_success:
        return request.result is not None and reply.member(request.result) is not None
    if _is_marked(headers):
        return True
    content_type = headers.get("content-type", "")
    problem = reply.problem if content_type.startswith("application/problem+json") else None
    if status in MISSING:
        return bool(_MISSING_CODE.match(problem or "") or _MISSING_TEXT.match(reply.body))
    if problem:
        return True
    if status in (409, 412) or (status == 400 and request.is_endless):
        # Other servers send these in plain text.
        return not request.is_bound and not content_type.startswith("text/html")
    return status in _FINAL if request.is_endless else status not in (302, 303)


def _is_marked(headers: Mapping[str, str]) -> bool:
    """Whether a response has a header of the protocol. Each response of Streamkeeper has one."""
    return any(name.startswith(("stream-", "producer-")) for name in headers)
