"""The URL and the headers of a client. Each may be a function, so that a credential can change."""

from __future__ import annotations

import asyncio
import inspect
import ssl
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import httpx

from .failure import Failure


@dataclass(frozen=True)
class Access:
    """How a client reaches a server. `headers` includes the credential."""

    headers: Mapping[str, str] = field(repr=False)
    tls: ssl.SSLContext | None
    trust_env: bool

    @property
    def identity(self) -> object:
        """All by which the server may know the client. Only clients that agree in it share
        anything.
        """
        return frozenset(self.headers.items()), self.tls, self.trust_env


class Target(NamedTuple):
    """The URL and the access of one attempt."""

    url: str
    access: Access


def parse_url(url: Any) -> str:
    """Returns the URL in its normal form."""
    try:
        parsed = httpx.URL(url)
    except httpx.InvalidURL as error:
        raise ValueError(f"`url` is invalid: {error}") from None
    has_address = parsed.host and (parsed.port or 0) < 1 << 16
    if parsed.scheme not in ("http", "https") or not has_address or parsed.userinfo:
        raise ValueError("`url` must be an HTTP or HTTPS URL without a user name or password")
    # The fragment is never sent, so different names would reach the same stream.
    if "#" in str(url):
        raise ValueError("`url` must have no fragment. In a name, write `#` as `%23`")
    # Parsing removes such a segment, so a part of a name could lead to another user's stream.
    if {".", ".."} & set(str(url).partition("?")[0].split("/")):
        raise ValueError("`url` must have no segment `.` or `..`")
    return str(parsed)


def _parse_headers(headers: Any) -> dict[str, str]:
    """The names of the result are in lower case."""
    parsed = {name: value.strip() for name, value in httpx.Headers(headers).items()}
    for name, value in parsed.items():
        # The error of httpcore would quote the credential.
        if not (name + value).isprintable() or not (name + value).isascii():
            raise ValueError(f"the header {name!r} must be printable ASCII, without a line break")
    return parsed


async def _call_here(function: Callable[[], Any]) -> Any:
    result = function()
    return await result if inspect.isawaitable(result) else result


class Credentials:
    """The arguments `url`, `headers`, `tls` and `trust_env`. A value that is invalid raises its
    `ValueError` at once. A function that fails, or returns such a value, counts as an outage.
    """

    def __init__(
        self,
        url: Any,
        headers: Any,
        tls: ssl.SSLContext | None,
        trust_env: bool,
        parse_url: Callable[[Any], str] = parse_url,
    ) -> None:
        self._given = (url, headers)
        self._parse_url = parse_url
        self.is_fixed = not (callable(url) or callable(headers))
        self.initial = Target(
            "" if callable(url) else parse_url(url),
            Access({} if callable(headers) else _parse_headers(headers), tls, trust_env),
        )
        """The target without the results of the functions."""

    async def renew(
        self, seconds: float, call: Callable[[Callable[[], Any]], Awaitable[Any]] = _call_here
    ) -> Target:
        """Calls the functions, which have `seconds` to return. `call` decides where they run."""
        try:
            async with asyncio.timeout(seconds):
                with _as_outage():
                    values = [await call(it) if callable(it) else it for it in self._given]
        except TimeoutError:
            message = f"the function `url` or `headers` has not returned within {seconds:g} s"
            raise Failure("unavailable", message) from None
        return self._parse(*values)

    def renew_blocking(self) -> Target:
        """Calls the functions in a thread without an event loop."""
        with _as_outage():
            values = [it() if callable(it) else it for it in self._given]
        if coroutines := list(filter(inspect.iscoroutine, values)):
            for coroutine in coroutines:
                coroutine.close()
            raise TypeError("an async function for `url` or `headers` needs `async for`")
        return self._parse(*values)

    def _parse(self, url: Any, headers: Any) -> Target:
        fixed = self.initial.access
        with _as_outage():
            access = Access(_parse_headers(headers), fixed.tls, fixed.trust_env)
            return Target(self.initial.url or self._parse_url(url), access)


@contextmanager
def _as_outage() -> Iterator[None]:
    try:
        yield
    except Exception as cause:
        message = f"the function `url` or `headers` has failed: {cause!r}"
        raise Failure("unavailable", message) from cause
