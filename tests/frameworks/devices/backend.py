"""The example `answers-fastapi`, with the model and the late saves that backends.mjs describes."""

import asyncio
import logging
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from itertools import pairwise
from typing import Any

import app as example

Messages = list[dict[str, Any]]
Chunks = AsyncIterator[dict[str, Any]]

PAUSE_SECONDS = 0.4

written: dict[str, list[Messages]] = defaultdict(list)
tardy: set[str] = set()


async def model(messages: list[dict[str, Any]]) -> AsyncIterator[str]:
    texts = ["".join(part.get("text", "") for part in message["parts"]) for message in messages]
    kind = texts[-1].split()[-1]
    alternates = all(one["role"] != other["role"] for one, other in pairwise(messages))
    if not all(texts) or not alternates or kind == "refuse":
        raise RuntimeError("400")
    await asyncio.sleep(PAUSE_SECONDS if kind == "late" else 0)
    question = messages[-1]["parts"][-1]["text"]
    yield f"{question}: Half "
    await asyncio.sleep(PAUSE_SECONDS if kind == "slow" else 0)
    if kind == "fail":
        raise RuntimeError("overloaded")
    if kind != "cut":
        yield "whole."


def with_token_limit(chunks_of: Callable[..., Chunks]) -> Callable[..., Chunks]:
    async def limited(deltas: AsyncIterator[str]) -> Chunks:
        text = ""
        async for chunk in chunks_of(deltas):
            text += chunk.get("delta", "")
            is_cut = chunk["type"] == "finish" and not text.endswith("whole.")
            yield {**chunk, "finishReason": "length"} if is_cut else chunk

    return limited


def observed(update: Callable[..., None]) -> Callable[..., None]:
    def observed_update(name: list[str], change: Callable[[Messages], Messages | None]) -> None:
        chat = name[-1]
        if chat in tardy:
            tardy.discard(chat)
            time.sleep(PAUSE_SECONDS)

        def noted(stored: Messages) -> Messages | None:
            messages = change(stored)
            if messages:
                written[chat].append(messages)
                if any(part.get("text", "").endswith("tardy") for part in messages[-1]["parts"]):
                    tardy.add(chat)
            return messages

        update(name, noted)

    return observed_update


@example.app.get("/versions/{chat}")
async def versions(chat: str) -> list[Messages]:
    return written[chat]


example.history.update = observed(example.history.update)
example.chunks_of = with_token_limit(example.chunks_of)
logging.getLogger("streamkeeper").disabled = True
example.model = model
app = example.app
