"""The one type of failure of a request, and what the status of a response means."""

from __future__ import annotations

import http.client

from .responses import MISSING, Reply

TOO_LONG = "the URL or the headers are too long"

_ABOUT_THE_STREAM = (None, "stream_not_found", "stream_gone", "offset_stale", "offset_trimmed")
"""The error codes of a 404 or 410 that concerns the stream, and not the route to it. Other servers
of the protocol send no code.
"""

_DETAIL_CHARACTERS = 500
_QUOTED_BYTES = 200


class Failure(Exception):
    """A request has failed. The message gives the cause, but not the request, and no advice that
    fits only one layer.

    The core's codes are `unavailable` (a retry may help), `unauthorized`, `forbidden` and
    `refused`. A layer may refine them with `restated`.
    """

    def __init__(
        self,
        code: str,
        message: str,
        reply: Reply | None = None,
        *,
        is_foreign: bool = False,
        is_stale: bool = False,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reply = reply
        """The response, whoever has sent it."""
        self.is_foreign = is_foreign
        """Whether that response is not the server's own."""
        self.is_stale = is_stale
        """Whether a connection from the pool has failed before a response. The peer may have closed
        it unnoticed, as while a function was frozen. The request may still have been applied.
        """

    @property
    def status(self) -> int | None:
        return self.reply.status if self.reply else None

    @property
    def own_reply(self) -> Reply | None:
        """The response, if the server itself has sent it."""
        return None if self.is_foreign else self.reply

    @property
    def is_rate_limit(self) -> bool:
        """Whether the server has asked for a pause, and has applied nothing."""
        return self.status == 429 and not self.is_foreign

    @property
    def retry_after(self) -> float:
        """The seconds that the response has asked the client to wait."""
        return self.reply.retry_after if self.reply else 0

    def restated(self, code: str | None = None, message: str | None = None) -> Failure:
        """The same failure with another code or message."""
        failure = Failure(
            code or self.code,
            message or str(self),
            self.reply,
            is_foreign=self.is_foreign,
            is_stale=self.is_stale,
        )
        failure.__cause__ = self.__cause__
        return failure


def no_response(cause: Exception, is_stale: bool = False) -> Failure:
    """The failure for an error of the network."""
    text = f"{type(cause).__name__}: {cause}".rstrip(": ")
    return Failure("unavailable", f"the server does not answer ({text})", is_stale=is_stale)


def foreign_response(reply: Reply) -> Failure:
    """The failure for a response that is not the server's own. It counts as an outage."""
    cause = ", or a proxy removes headers such as Stream-Next-Offset" if reply.is_success else ""
    message = f"the response ({reply.status}) is not from a stream server{cause}: {_quote(reply)}"
    return Failure("unavailable", message, reply, is_foreign=True)


def refusal(reply: Reply, is_endless: bool = False) -> Failure:
    """The failure for a response of the server that the caller cannot use."""
    return Failure(_code_of(reply, is_endless), f"{reply.status} {_detail_of(reply)}", reply)


def _code_of(reply: Reply, is_endless: bool) -> str:
    """`unavailable` includes every status after which the request may have been applied
    (sdk/cases/error-codes.json). Any other refusal has written nothing.
    """
    status = reply.status
    if status == 401:
        return "unauthorized"
    if status == 403:
        return "forbidden"
    if status in MISSING:
        is_temporary = is_endless and reply.problem not in _ABOUT_THE_STREAM
    elif status in (307, 308, 501, 507):
        # These can take long to end, like a full disk, or nodes that disagree about a redirect.
        is_temporary = is_endless
    else:
        is_temporary = status in (408, 429) or status >= 500
    return "unavailable" if is_temporary else "refused"


def _detail_of(reply: Reply) -> str:
    if reply.status == 301:
        # The query may contain a credential.
        return f"moved to {reply.headers.get('location', '').partition('?')[0]}. Use that URL"
    if reply.status in (414, 431):
        return TOO_LONG
    if reply.problem:
        return f"{reply.problem}: {reply.member('detail')!s:.{_DETAIL_CHARACTERS}}"
    return _quote(reply) if reply.body else http.client.responses.get(reply.status, "")


def _quote(reply: Reply) -> str:
    """The beginning of a body, which may be a proxy's page."""
    return repr(reply.body[:_QUOTED_BYTES].decode(errors="replace"))
