"""Creates a stream, and finds the way by which batches reach it."""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import unquote


class Route(NamedTuple):
    """The URL that takes shared appends, and the name of a stream there."""

    url: str
    name: str


def creation_headers(content_type: str, ttl: int | None) -> dict[str, str]:
    """The headers of a PUT that creates a stream, unless it exists."""
    headers = {"content-type": content_type, "if-none-match": "*", "stream-batch": "true"}
    if ttl:
        headers["stream-ttl"] = str(ttl)
    return headers


def route_of(url: str, name: str | None) -> Route | None:
    if not name:
        return None
    mount, *rest = url.rsplit("/", name.count("/") + 1)
    is_suffix = mount.count("/") >= 2 and unquote("/".join(rest)) == unquote(name)
    return Route(f"{mount}/__ds/batch", name) if is_suffix else None
