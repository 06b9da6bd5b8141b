"""Finds the cause in a provider's exception. No I/O.

The npm package's prompt/errors.ts has the same rules, and sdk/cases/provider-errors.json has their
cases.
"""

from __future__ import annotations

import re

from ..chats._json import member

_REFUSALS = (400, 413, 415, 422)
"""The statuses with which providers refuse the content or the size of a prompt."""

_REFUSING_CLASSES = ("ContentFilterError", "ContextOverflowError")

_STATUSES = {
    "context_length_exceeded": 400,
    "invalid_prompt": 400,
    "insufficient_quota": 429,
    "rate_limit_error": 429,
    "rate_limit_exceeded": 429,
    "api_error": 500,
    "server_error": 500,
    "overloaded_error": 529,
}
"""The status for each name that OpenAI or Anthropic give to an error inside a stream."""


def is_refusal(error: BaseException) -> bool:
    """Whether a provider has refused a prompt for its content or size.

    Such an error, or its direct cause, has the `status_code` or `code` 400, 413, 415 or 422, or
    OpenAI's code `context_length_exceeded` or `invalid_prompt`. Pydantic AI's `ContentFilterError`
    and LangChain's `ContextOverflowError` count too.
    """
    return _status_of(error) in _REFUSALS


def has_other_cause(error: BaseException) -> bool:
    """Whether a status such as 429 or 503 shows that the prompt has not caused an error."""
    status = _status_of(error) or _status_of_response(error)
    return status is not None and status not in _REFUSALS


def _status_of(error: BaseException) -> int | None:
    # LangChain wraps Google's errors.
    return _own_status(error) or _own_status(error.__cause__)


def _own_status(error: object) -> int | None:
    if any(base.__name__ in _REFUSING_CLASSES for base in type(error).__mro__):
        return 400
    values = [getattr(error, name, None) for name in ("status_code", "code", "type")]
    # Anthropic's error event has the status of its stream, which is 200.
    event = member(getattr(error, "body", None), "error")
    return _first_status(*values, member(event, "type"))


def _status_of_response(error: BaseException) -> int | None:
    """The status of httpx, requests, aiohttp or boto3. It proves no refusal, because tools use
    these libraries too.
    """
    response = getattr(error, "response", None)
    return _first_status(
        getattr(response, "status_code", None),
        getattr(error, "status", None),
        member(member(response, "ResponseMetadata"), "HTTPStatusCode"),
    )


def _first_status(*values: object) -> int | None:
    for value in values:
        text = str(int(value) if isinstance(value, int) else value)
        if text in _STATUSES:
            return _STATUSES[text]
        if re.fullmatch("[45][0-9][0-9]", text):
            return int(text)
    return None
