"""The error of the functions for streams, and what the server's refusals mean for them."""

from __future__ import annotations

from typing import Literal

from .._client.exchange import NotFromServer
from .._client.responses import Reply

StreamErrorCode = Literal[
    "not_found",
    "deleted",
    "replaced",
    "trimmed",
    "unauthorized",
    "forbidden",
    "refused",
    "unavailable",
    "closed",
    "superseded",
    "too_large",
]
"""The reason for a `StreamError`. Later versions may add codes.

* `not_found`: the stream does not exist.
* `deleted`: the stream of the offset was deleted or has expired.
* `replaced`: another stream now has its name, or a restore has lost the data at the offset.
* `trimmed`: the data at the offset was removed. You can continue at `earliest_offset`.
* `unauthorized`: the server has refused two credentials in a row with 401.
* `forbidden`: the credential does not allow this request.
* `refused`: the request is invalid, for example its offset or filter, or a proxy has changed it.
* `unavailable`: any other failure. It is only reported to `on_status`, and never raised.
* `closed`: a writer has appended to a closed stream.
* `superseded`: a later writer with the same name has taken over.
* `too_large`: a message exceeds the limit of the server or a proxy.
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
    """A stream cannot be read or written. The message names the URL without its query, and the
    cause.
    """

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


def error_of(reply: Reply) -> StreamError:
    """Describes a response that has passed the rule of `responses`, and is no success."""
    status = reply.status
    earliest = reply.headers.get("stream-earliest-offset")
    # Other servers of the protocol send no code.
    code = _code_of(status, reply.problem or ("offset_trimmed" if earliest else "stream_not_found"))
    if reply.problem:
        detail = f"{reply.problem}: {reply.member('detail')}"
    else:
        detail = repr(reply.body.decode(errors="replace"))
    message = f"{status} {_advice_for(reply) or detail[:_QUOTED_CHARACTERS]}"
    return StreamError(code, message, status, earliest)


def error_of_unexpected(cause: NotFromServer) -> StreamError:
    """Describes a response that has failed that rule. A page or a listing in place of events is the
    server's answer to a request without its query, so no retry helps.
    """
    reply = cause.reply
    is_own = "stream-next-offset" in reply.headers or "stream-extensions" in reply.headers
    if reply.is_success and is_own:
        message = f"the response is a page or a listing that was not requested. {QUERY_ADVICE}"
        return StreamError("refused", message, reply.status)
    return StreamError("unavailable", str(cause), reply.status)


def _advice_for(reply: Reply) -> str | None:
    """The cure for a status that no retry changes, whoever has sent it."""
    if reply.status == 301:
        return f"moved to {reply.headers.get('location', '').partition('?')[0]}. Use that URL"
    return TOO_LONG if reply.status in (414, 431) else None


def _code_of(status: int, problem: str) -> StreamErrorCode:
    if status in (404, 410):
        return _CODES.get(problem, "unavailable")
    if status == 401:
        return "unauthorized"
    if status == 403:
        return "forbidden"
    # A redirect that is left has exceeded the limit, as while the nodes of a cluster disagree.
    return "unavailable" if status >= 500 or status in (307, 308, 408, 429) else "refused"
