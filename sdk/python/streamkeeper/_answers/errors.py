"""The errors of answers and chats."""

from __future__ import annotations

from typing import Literal, cast

from .._client.failure import Failure

ErrorCode = Literal[
    "unauthorized",
    "forbidden",
    "unavailable",
    "refused",
    "invalid_name",
    "invalid_option",
    "not_event_stream",
    "event_too_large",
    "replaced",
]
"""The `code` of an `AnswerError`."""


class AnswerError(Exception):
    """An answer cannot be kept, read or stopped.

    The message names the request and the cause. It is meant for logs: it contains the server's
    address.
    """

    code: ErrorCode
    """The kind of failure. It is stable, unlike the message."""

    status: int | None
    """The HTTP status of the server's response, if there was one."""

    def __init__(self, code: ErrorCode, message: str, status: int | None = None) -> None:
        # All arguments are passed on so that the error can be pickled, as job queues do.
        super().__init__(code, message, status)
        self.code = code
        self.status = status

    def __str__(self) -> str:
        return str(self.args[1])


def answer_error(failure: Failure, request: str, why_no_key: str | None) -> AnswerError:
    """The error for a failure of the core, with advice. `request` is its method and URL."""
    reply = failure.own_reply
    if not reply:
        advice = "Check STREAM_URL" if failure.is_foreign else "Start it, or check STREAM_URL"
        return AnswerError("unavailable", f"{request}: {failure}. {advice}")
    detail = str(failure)
    if 300 <= reply.status < 400:
        # The query may contain a credential.
        target = reply.headers.get("location", "").partition("?")[0]
        location = f"{target!r:.200}"
        detail = f"{reply.status} a redirect to {location}. Set STREAM_URL to the final address"
    elif reply.status == 401:
        detail += f". {why_no_key or 'Set STREAM_AUTH, or the option auth, to a valid key'}"
    code = "invalid_name" if reply.problem == "invalid_stream_name" else failure.code
    return AnswerError(cast(ErrorCode, code), f"{request}: {detail}", reply.status)


class IncompleteAnswer(Exception):
    """Ends the body of NDJSON or plain text whose answer did not finish. The argument is the code
    of the ending.

    These types have no last event that all clients know. The exception makes the web server break
    the connection.
    """
