"""One attempt at a request whose response is read whole."""

from __future__ import annotations

from contextlib import nullcontext

from .connections import pool
from .credentials import Access
from .exchange import Exchange
from .failure import Failure, refusal
from .responses import MISSING, Reply, Request


async def attempt(access: Access, request: Request) -> Reply:
    """Sends a request once. Returns the server's own success, or its status of `accept`. Raises a
    `Failure` otherwise.
    """
    exchange = Exchange(access)
    try:
        # The variable keeps the pool alive while the request waits for its turn.
        shared = pool(access, request.url) if request.is_bulk else None
        async with shared.appends if shared else nullcontext():
            reply = await exchange.send(request)
    except Failure as failure:
        if failure.reply and (confirmed := await _confirm(access, request, failure.reply)):
            return confirmed
        raise
    finally:
        exchange.close()
    # With this code, the server has no such route, and says nothing about the stream.
    if reply.is_success or (reply.status in request.accept and reply.problem != "not_found"):
        return reply
    raise refusal(reply, request.is_endless)


async def _confirm(access: Access, request: Request, doubted: Reply) -> Reply | None:
    """Lets a read decide about a response without a body, which cannot show who has sent it.
    Returns the response to use, if the stream is really missing.
    """
    is_deletion = request.method == "DELETE" and doubted.status == 204
    if not (is_deletion or (request.method == "HEAD" and doubted.status in MISSING)):
        return None
    url = f"{request.url}{'&' if '?' in request.url else '?'}offset=now"
    accept = MISSING if is_deletion else request.accept
    read = await attempt(access, Request("GET", url, accept=accept, is_endless=request.is_endless))
    if read.is_success:
        return None
    return doubted if is_deletion else read
