"""The error of all operations."""

from __future__ import annotations

from typing import Literal

from .responses import Reply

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

    reply: Reply | None = None
    """The response with which the server has refused. It is no part of the stable interface."""

    def __init__(self, code: ErrorCode, message: str, status: int | None = None) -> None:
        # All arguments are passed on so that the error can be pickled, as job queues do.
        super().__init__(code, message, status)
        self.code = code
        self.status = status

    def __str__(self) -> str:
        return str(self.args[1])


class IncompleteAnswer(Exception):
    """Ends the body of NDJSON or plain text whose answer did not finish. The argument is the code
    of the ending.

    These types have no last event that all clients know. The exception makes the web server break
    the connection.
    """
