"""Signed URLs. `docs/reference/security.md` specifies the signed text."""

from __future__ import annotations

import base64
import hmac
import math
import re
import time
from datetime import datetime, timedelta
from urllib.parse import quote, unquote_to_bytes, urlsplit

from .errors import AnswerError

_KEY = re.compile(r"sk_([0-9a-fA-F]{12})_[!-~]{43}")
_SHAPING = ("missing", "closed", "keep-alive", "page-size", "epochs", "message-offsets", "view")
_UNSIGNED = ("offset", "live", "cursor", "timeout", *_SHAPING)
_OURS = ("ds-key", "ds-expires", "ds-v", "ds-live", "ds-signature")


def sign(url: str, key: str, expires: float | timedelta | datetime, method: str = "GET") -> str:
    """Returns a URL that allows one method on one stream without a header, as `EventSource` needs
    it.

    Args:
        url: The URL of the stream, with its parameters. The holder may change those that only
            shape the response.
        key: The secret of an API key that was created with `--sign`. The URL allows no more than
            this key does.
        expires: Seconds from now, or a time.
        method: The HTTP method. A URL for GET also allows HEAD.
    """
    key = key.strip()
    found = _KEY.fullmatch(key)
    if not found:
        raise AnswerError("invalid_option", "key must be the secret of an API key: sk_ID_SECRET")
    if isinstance(expires, timedelta):
        expires = expires.total_seconds()
    expires_at = expires.timestamp() if isinstance(expires, datetime) else time.time() + expires
    if not 0 <= expires_at < math.inf:
        raise AnswerError("invalid_option", "expires must be a number of seconds or a time")
    parts = urlsplit(url)
    given = _parameters(parts.query)
    if any(name in _OURS for name, _ in given):
        raise AnswerError("invalid_option", "the URL is already signed")

    added = f"ds-key={found[1]}&ds-expires={int(expires_at)}&ds-v=2"
    if ("live", "sse") in given:
        added += "&ds-live=sse"
    query = f"{parts.query}&{added}" if parts.query else added
    signed = sorted(
        f"{name}={value}" for name, value in _parameters(query) if name not in _UNSIGNED
    )
    method = "GET" if method.upper() == "HEAD" else method.upper()
    text = "\n".join([method, quote(unquote_to_bytes(parts.path or "/")), "&".join(signed)])
    signing_key = hmac.digest(key.encode(), b"streamkeeper signed url v1", "sha256")
    signature = (
        base64.urlsafe_b64encode(hmac.digest(signing_key, text.encode(), "sha256"))
        .rstrip(b"=")
        .decode()
    )
    return parts._replace(query=f"{query}&ds-signature={signature}").geturl()


def _parameters(query: str) -> list[tuple[str, str]]:
    """Names and values in one percent-encoding, because clients and proxies change it."""
    pairs = (parameter.partition("=") for parameter in query.split("&") if parameter)
    return [(_canonical(name), _canonical(value)) for name, _, value in pairs]


def _canonical(text: str) -> str:
    return quote(unquote_to_bytes(text.replace("+", " ")), safe="")
