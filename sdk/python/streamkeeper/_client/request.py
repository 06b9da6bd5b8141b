"""Requests that are repeated, with pauses, until a server that restarts is back."""

from __future__ import annotations

import asyncio
import http.client
import time
from collections.abc import Callable
from contextlib import AsyncExitStack

from .connections import pool
from .errors import AnswerError, ErrorCode
from .exchange import NETWORK_ERRORS, Exchange, NotFromServer, StaleConnection
from .options import Access, Options
from .responses import MISSING, Reply
from .responses import Request as Request

_FIRST_PAUSE_SECONDS = 0.05
_LONGEST_PAUSE_SECONDS = 1.0


async def request(
    access: Access, wanted: Request, retry_for: float, on_retry: Callable[[], object] = lambda: None
) -> Reply:
    """Sends a request that is safe to repeat, and repeats it for `retry_for` seconds while the
    server cannot be reached or is not available.
    """
    deadline = None
    pause = _FIRST_PAUSE_SECONDS
    was_unauthorized = False
    while isinstance(outcome := await attempt(access, wanted), AnswerError):
        # A credential may expire on its way.
        may_renew = wanted.renew and outcome.code == "unauthorized" and not was_unauthorized
        was_unauthorized = outcome.code == "unauthorized"
        if outcome.code != "unavailable" and not may_renew:
            raise outcome
        # A stale connection is no outage, so the first repetition is immediate.
        is_immediate = deadline is None and isinstance(outcome.__cause__, StaleConnection)
        deadline = deadline or time.monotonic() + retry_for
        left = deadline - time.monotonic()
        if left <= 0 and not is_immediate:
            raise outcome
        on_retry()
        if not is_immediate:
            wanted_pause = outcome.reply.retry_after if outcome.reply else 0
            await asyncio.sleep(min(max(pause, wanted_pause), left))
            pause = min(2 * pause, _LONGEST_PAUSE_SECONDS)
    return outcome


async def attempt(access: Access, wanted: Request) -> Reply | AnswerError:
    """Sends a request once. Returns a success, a status of `accept`, or the error."""
    if wanted.renew:
        try:
            async with asyncio.timeout(wanted.limit):
                url, headers = await wanted.renew()
        except Exception as cause:
            return _outage(wanted, f"the function `url` or `headers` has failed: {cause!r}", cause)
        access = Access(headers, access.tls, access.trust_env)
        wanted = wanted._replace(url=url)
    exchange = Exchange(access)
    try:
        # The variable keeps the pool alive while the request waits for its turn.
        shared = pool(access, wanted.url) if wanted.is_bulk else None
        async with shared.appends if shared else AsyncExitStack():
            reply = await exchange.send(wanted)
    except NotFromServer as doubted:
        return await _confirm(access, wanted, doubted)
    except NETWORK_ERRORS as cause:
        text = f"{type(cause).__name__}: {cause}".rstrip(": ")
        detail = f"Streamkeeper does not answer ({text}). Start it, or check STREAM_URL"
        return _outage(wanted, detail, cause)
    finally:
        exchange.close()
    # With this code, the server has no such route, and says nothing about the stream.
    if reply.is_success or (reply.status in wanted.accept and reply.problem != "not_found"):
        return reply
    return refusal(access, wanted, reply)


async def _confirm(access: Access, wanted: Request, doubted: NotFromServer) -> Reply | AnswerError:
    """Lets a read decide about a response without a body, which cannot show who has sent it."""
    is_deletion = wanted.method == "DELETE" and doubted.reply.status == 204
    if is_deletion or (wanted.method == "HEAD" and doubted.reply.status in MISSING):
        url = f"{wanted.url}{'&' if '?' in wanted.url else '?'}offset=now"
        accept = MISSING if is_deletion else wanted.accept
        read = await attempt(
            access, Request("GET", url, accept=accept, is_endless=wanted.is_endless)
        )
        if isinstance(read, AnswerError):
            return read
        if not read.is_success:
            return doubted.reply if is_deletion else read
    return _outage(wanted, f"{doubted}. Check STREAM_URL", doubted)


def refusal(access: Access, wanted: Request, reply: Reply) -> AnswerError:
    """The error for a response that the caller cannot use."""
    status = reply.status
    detail = str(reply.member("detail") or http.client.responses.get(status, ""))
    code: ErrorCode = "unavailable" if _is_temporary(status) else "refused"
    if 300 <= status < 400:
        detail = (
            f"a redirect to {reply.headers.get('location')!r:.200}. "
            "Set STREAM_URL to the final address"
        )
    elif status == 401:
        code = "unauthorized"
        why_no_key = access.why_no_key if isinstance(access, Options) else None
        detail = f"{detail}. {why_no_key or 'Set STREAM_AUTH, or the option auth, to a valid key'}"
    elif status == 403:
        code = "forbidden"
    elif reply.problem == "invalid_stream_name":
        code = "invalid_name"
    error = AnswerError(code, f"{_name_of(wanted)}: {status} {detail:.500}", status)
    error.reply = reply
    return error


def _outage(wanted: Request, detail: str, cause: Exception) -> AnswerError:
    error = AnswerError("unavailable", f"{_name_of(wanted)}: {detail}")
    error.__cause__ = cause
    return error


def _name_of(wanted: Request) -> str:
    """The beginning of a message. The query may contain a credential."""
    return f"{wanted.method} {wanted.url.partition('?')[0]}"


def _is_temporary(status: int) -> bool:
    """Whether a request is repeated, and fails as `unavailable`.

    This includes every status after which it may have been applied (sdk/cases/error-codes.json).
    Any other refusal has written nothing.
    """
    return status in (408, 429) or (status >= 500 and status not in (501, 507))
