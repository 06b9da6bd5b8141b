"""The error of the functions for streams, and what the core's failures mean for them. Inside this
folder each failure is a `Failure`, until `stream_error` passes it to the application.
"""

from __future__ import annotations

from typing import Literal, cast

from .._client.failure import Failure
from .._client.responses import MISSING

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
    "other_input",
]
"""The reason for a `StreamError`. Later versions may add codes.

* `not_found`: the stream does not exist.
* `deleted`: the stream of the offset was deleted or has expired.
* `replaced`: another stream now has its name, or a restore has lost the data at the offset.
* `trimmed`: the data at the offset was removed. You can continue at `earliest_offset`.
* `unauthorized`: the server has refused two credentials in a row with 401.
* `forbidden`: the credential does not allow this request.
* `refused`: the request is invalid, for example its offset or filter, or a proxy has changed it.
* `unavailable`: any other failure. It is reported to `on_status`. Only a worker's output raises it,
  if its stream is quarantined or restarting.
* `closed`: a writer has appended to a closed stream, or has ended.
* `superseded`: a later writer with the same name has taken over.
* `too_large`: a message exceeds the limit of the server or a proxy.
* `other_input`: a writer with `replay` has received other messages than its name has stored.
"""

QUERY_ADVICE = "Check that each proxy forwards the query unchanged"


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


def stream_error(failure: Failure, prefix: str = "") -> StreamError:
    """The error that the application receives. `prefix` names the operation."""
    code = cast(StreamErrorCode, failure.code)
    error = StreamError(code, f"{prefix}{failure}", failure.status, earliest_offset_of(failure))
    # This also hides the `Failure` in a traceback.
    error.__cause__ = failure.__cause__
    return error


def earliest_offset_of(failure: Failure) -> str | None:
    return failure.reply.headers.get("stream-earliest-offset") if failure.reply else None


def about_stream(failure: Failure) -> Failure:
    """Gives a refusal that concerns the stream its own code."""
    reply = failure.reply
    if not reply or failure.code != "refused" or reply.status not in MISSING:
        return failure
    if reply.problem:
        code = {"offset_stale": "replaced", "offset_trimmed": "trimmed"}.get(reply.problem)
    else:
        # Other servers of the protocol send no code.
        code = "trimmed" if earliest_offset_of(failure) else None
    return failure.restated(code or "not_found")
