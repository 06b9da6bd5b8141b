"""Turns the names of streams into URLs. Whoever can create a stream chooses its name."""

from __future__ import annotations

from urllib.parse import quote

import httpx

from ..._client.credentials import parse_url

_SCHEMES = ("http://", "https://")


def url_of(base: str, name: str) -> str:
    return f"{base}/{quote(name)}"


def looks_like_url(text: str) -> bool:
    return text.startswith(_SCHEMES)


def output_url(output: str | httpx.URL, base: str, input: str) -> str:
    """The URL for the argument of a handler's `open_writer`, which may derive from `input`."""
    if isinstance(output, httpx.URL):
        return parse_url(output)
    if not isinstance(output, str):
        raise TypeError("an output must be the name of a stream, or a URL")
    if looks_like_url(output):
        if "://" in input:
            raise ValueError(
                f"the name of the stream {input!r} contains a URL, so an output that looks like "
                "one might lead to any server. If it is your own URL, pass it as an `httpx.URL`"
            )
        return parse_url(output)
    segments = output.split("/")
    if not output or segments[0] == "__ds" or "." in segments or ".." in segments:
        raise ValueError(
            f"{output!r} is no name of a stream: it must not be empty, begin with `__ds`, or have "
            "a segment `.` or `..`"
        )
    return url_of(base, output)
