"""The parts that all Python set-ups share. The user is the header `X-User`, in place of a login."""

from __future__ import annotations

import json
import logging
import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any

import httpx

import streamkeeper

DRAIN_SECONDS = float(os.environ["DRAIN_SECONDS"])
TLS = httpx.create_ssl_context()


def report(error: BaseException) -> None:
    logging.getLogger("chat").error("reported: %s", error)


options = json.loads(os.environ["ANSWER_OPTIONS"])
answers = streamkeeper.Answers(
    on_error=report, **{re.sub("(?=[A-Z])", "_", k).lower(): v for k, v in options.items()}
)


def name(request: Any, chat: str) -> list[str]:
    return ["users", request.headers["X-User"], chat]


def refusal(error: streamkeeper.AnswerError) -> tuple[str, int]:
    """The body and the status of the response."""
    report(error)
    return error.code, 400 if error.code == "invalid_name" else 503


def end_hook(question: dict[str, Any]) -> Callable[[streamkeeper.End], Awaitable[None]] | None:
    async def save_end(end: streamkeeper.End) -> None:
        await end.save([*question["messages"], end.reason])

    return save_end if question["saveEnd"] else None


def sync_end_hook(question: dict[str, Any]) -> Callable[[streamkeeper.End], None] | None:
    return (
        (lambda end: end.sync_save([*question["messages"], end.reason]))
        if question["saveEnd"]
        else None
    )


async def model(messages: list[str]) -> AsyncIterator[bytes]:
    client = httpx.AsyncClient(timeout=None, verify=TLS)
    async with client, client.stream("POST", os.environ["MODEL_URL"], json=messages) as response:
        async for piece in response.aiter_bytes():
            yield piece


def sync_model(messages: list[str]) -> Generator[bytes, None, None]:
    with httpx.stream(
        "POST", os.environ["MODEL_URL"], json=messages, timeout=None, verify=TLS
    ) as response:
        yield from response.iter_bytes()
