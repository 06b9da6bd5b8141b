"""Finds streams by the server's listing, which needs the grant `list`."""

from __future__ import annotations

from ..._answers.errors import AnswerError
from ..._answers.store.stream import MISSING, Stream
from .log import request


async def names_below(parent: Stream) -> list[str]:
    """The names below a stream, relative to it."""
    names: list[str] = []
    after = None
    while True:
        page, after = await _read_page(parent.below(""), after)
        names += page
        if after is None:
            return names


def is_listing_refused(error: AnswerError) -> bool:
    """Whether the key may not list a folder, or the server has no listing."""
    return error.status in (403, 404)


async def _read_page(folder: Stream, after: str | None) -> tuple[list[str], str | None]:
    """Returns names, and the `after` of the next page.

    Without its query, the request would read the stream with the folder's name, or repeat a page.
    """
    query = {"list": "true", "limit": "1000", **({"after": after} if after else {})}
    reply = await request(folder, "GET", query=query, result="streams", accept=MISSING)
    following = reply.member("next")
    is_list = reply.member("prefix") == "" and "stream-next-offset" not in reply.headers
    if is_list and (after is None or following != after):
        return [stream["name"] for stream in reply.member("streams")], following
    message = (
        f"GET {folder.url}: the response is not the list of this folder. "
        "Check that each proxy forwards the query unchanged"
    )
    raise AnswerError("refused", message)
