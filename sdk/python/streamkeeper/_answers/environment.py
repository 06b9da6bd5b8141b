"""The address of the server and its key, as the package reads them from the environment."""

from __future__ import annotations

import os
from typing import NamedTuple

import httpx

_DEFAULT_URL = "http://localhost:4437/v1/stream"
_DEFAULT_PORTS = {"http": 80, "https": 443}

_NOT_SENT = (
    "STREAM_AUTH was not sent, because it belongs to the server of STREAM_URL, which is another "
    "one. Pass this server's key as the option auth"
)


class Server(NamedTuple):
    url: str
    key: str
    """Empty if there is none."""
    why_no_key: str | None
    """Explains a 401, if a key was withheld from this server."""


def choose_server(url: str | None, auth: str | None) -> Server:
    """Completes the options. If STREAM_URL is set, only its scheme, host and port receive
    STREAM_AUTH. sdk/cases/keys.json has the cases.
    """
    home = os.environ.get("STREAM_URL")
    url = (url or home or _DEFAULT_URL).strip().rstrip("/")
    key = (os.environ.get("STREAM_AUTH", "") if auth is None else auth).strip()
    if key and auth is None and home and _origin_of(home.strip()) != _origin_of(url):
        return Server(url, "", _NOT_SENT)
    return Server(url, key, None)


def _origin_of(url: str) -> tuple[str, bytes, int | None] | None:
    try:
        parts = httpx.URL(url)
    except httpx.InvalidURL:
        return None
    return parts.scheme, parts.raw_host.lower(), parts.port or _DEFAULT_PORTS.get(parts.scheme)
