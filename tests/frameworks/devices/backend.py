"""The example `answers-fastapi`, with the model that backends.mjs describes."""

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import Any

import app as example

PAUSE_SECONDS = 0.4


async def model(messages: list[dict[str, Any]]) -> AsyncIterator[str]:
    texts = ["".join(part.get("text", "") for part in message["parts"]) for message in messages]
    kind = texts[-1].split()[1]
    if not all(texts) or kind == "refuse":
        raise RuntimeError("400")
    await asyncio.sleep(PAUSE_SECONDS if kind == "late" else 0)
    yield "Half "
    await asyncio.sleep(PAUSE_SECONDS if kind == "slow" else 0)
    if kind == "fail":
        raise RuntimeError("overloaded")
    yield "whole."


logging.getLogger("streamkeeper").disabled = True
example.model = model
app = example.app
