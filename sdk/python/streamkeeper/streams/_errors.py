"""The error of a reader, and the rule for which responses are the server's own refusals."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any, Literal

import httpx

from .._client.responses import says_missing

StreamErrorCode = Literal[
    "not_found",
    "deleted",
    "replaced",
    "trimmed",
    "unauthorized",
    "forbidden",
    "refused",
    "unavailable",
]
"""The reason for a `StreamError`. Later versions may add codes.

* `not_found`: the stream does not exist.
* `deleted`: the stream of the offset was deleted or has expired.
* `replaced`: another stream now has its name, or a restore has lost the data at the offset.
* `trimmed`: the data at the offset was removed. You can continue at `earliest_offset`.
* `unauthorized`: the server has refused two credentials in a row with 401.
* `forbidden`: the credential does not allow this read.
* `refused`: the request is invalid, for example its offset or filter, or a proxy has changed it.
* `unavailable`: any other failure. It is only reported to `on_status`, and never raised.
"""

_CODES: dict[str, StreamErrorCode] = {
    "stream_not_found": "not_found",
    "stream_gone": "not_found",
    "offset_stale": "replaced",
    "offset_trimmed": "trimmed",
}
"""The refusals that concern the stream, by the server's error code."""

_QUOTED_CHARACTERS = 300

QUERY_ADVICE = "Check that each proxy forwards the query unchanged"
TOO_LONG = "the URL or the headers are too long. For many streams, use a prefix"


class StreamError(Exception):
    """A stream cannot be read. The message names the URL without its query, and the cause."""

    code: StreamErrorCode
    """The kind of failure. It is stable, unlike the message."""

    status: int | None
    """The HTTP status of the response, if there was one."""

    earliest_offset: str | None
    """With the code `trimmed`: the oldest offset that remains."""

    def __init__(
        self,
        code: StreamErrorCode,
        message: str,
        status: int | None = None,
        earliest_offset: str | None = None,
    ) -> None:
        # All arguments are passed on so that the error can be pickled, as job queues do.
        super().__init__(code, message, status, earliest_offset)
        self.code = code
        self.status = status
        self.earliest_offset = earliest_offset

    def __str__(self) -> str:
        return str(self.args[1])


class Detour(Exception):
    """Ends a request without a report or a pause, because another kind of request must follow."""


def error_of(status: int, headers: httpx.Headers, body: bytes) -> StreamError:
    """Describes a response without data. It is `unavailable` unless the server itself has refused:
    a proxy may send any status while the server restarts.
    """
    if advice := _advice_for(status, headers):
        return StreamError("refused", f"{status} {advice}", status)
    problem = _problem(headers, body)
    earliest = headers.get("stream-earliest-offset")
    code = _code_of(status, problem.get("code") or _implied_code(body, earliest))
    if problem.get("code"):
        detail = f"{problem['code']}: {problem.get('detail')}"
    else:
        prefix = "without stream data: " if code == "unavailable" else ""
        detail = prefix + repr(body.decode(errors="replace"))
    return StreamError(code, f"{status} {detail[:_QUOTED_CHARACTERS]}", status, earliest)


def _advice_for(status: int, headers: httpx.Headers) -> str | None:
    """The cure for a status that no retry changes, whoever has sent it."""
    if status == 301:
        return f"moved to {headers.get('location', '').partition('?')[0]}. Use that URL"
    return TOO_LONG if status in (414, 431) else None


def _problem(headers: httpx.Headers, body: bytes) -> dict[str, Any]:
    if headers.get("content-type", "").startswith("application/problem+json"):
        with suppress(ValueError):
            problem = json.loads(body)
            if isinstance(problem, dict):
                return problem
    return {}


def _implied_code(body: bytes, earliest_offset: str | None) -> str | None:
    """Other servers of the protocol send no code, but a sentence or a header."""
    if earliest_offset:
        return "offset_trimmed"
    return "stream_not_found" if says_missing(body) else None


def _code_of(status: int, problem: object) -> StreamErrorCode:
    if not isinstance(problem, str):
        return "unavailable"
    if status in (404, 410):
        return _CODES.get(problem, "unavailable")
    if status == 401:
        return "unauthorized"
    if status == 403:
        return "forbidden"
    return "refused" if 400 <= status < 500 and status not in (408, 429) else "unavailable"
