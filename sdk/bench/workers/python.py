"""The Python worker. `POST /NAME/TOKENS` makes an answer, and `GET` reads one that another process
writes.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator
from typing import Any

import uvicorn
from fastapi import FastAPI, Request
from fastapi.responses import StreamingResponse

RATE = 30
THINK_SECONDS = int(os.environ["THINK_MS"]) / 1000
OPENING = 'data: {"type":"start"}\n\ndata: {"type":"text-start","id":"0"}\n\n'
app = FastAPI()


async def model(tokens: int, opening: str = "") -> AsyncIterator[str]:
    if opening:
        yield opening
    start = time.monotonic() + THINK_SECONDS
    for n in range(tokens):
        due = start + n / RATE
        await asyncio.sleep(max(0, due - time.monotonic()))
        yield f'data: {{"type":"text-delta","id":"0","delta":"n={n};t={round(due * 1e6)};"}}\n\n'


def respond(events: AsyncIterator[str | bytes]) -> StreamingResponse:
    return StreamingResponse(events, media_type="text/event-stream")


def use_streamkeeper() -> None:
    import streamkeeper

    app.add_middleware(streamkeeper.ResumableMiddleware)
    shared = streamkeeper.Answers(run_ahead=os.environ["VARIANT"] == "ahead")

    @app.post("/{name}/{tokens}")
    async def ask(request: Request, name: str, tokens: int) -> StreamingResponse:
        auth = request.headers.get("authorization")
        await (streamkeeper.Answers(auth=auth) if auth else shared).keep(request, [name, "answer"])
        return respond(model(tokens))

    @app.get("/{name}/{tokens}")
    async def resume(request: Request, name: str) -> Any:
        return await shared.resume(request, [name, "answer"])


def use_chats() -> None:
    import streamkeeper
    from streamkeeper.chats import Chats

    app.add_middleware(streamkeeper.ResumableMiddleware)
    chats = Chats()

    @app.api_route("/{name}/{tokens}", methods=["GET", "POST"])
    async def route(request: Request, name: str, tokens: int) -> Any:
        return await chats.handle(
            request, [name, "chat"], lambda _: respond(model(tokens, OPENING))
        )


def use_redis() -> None:
    from redis.asyncio import Redis

    redis: Any = Redis.from_url(os.environ["STREAM_URL"], max_connections=5000, protocol=2)

    async def add(name: str, tokens: int) -> AsyncIterator[str]:
        async for event in model(tokens):
            await redis.xadd(name, {"event": event})
            yield event

    async def read(name: str, tokens: int) -> AsyncIterator[bytes]:
        last = b"0"
        while tokens > 0:
            [(_, entries)] = await redis.xread({name: last}, block=0)
            yield b"".join(fields[b"event"] for _, fields in entries)
            last = entries[-1][0]
            tokens -= len(entries)

    @app.post("/{name}/{tokens}")
    async def ask(name: str, tokens: int) -> StreamingResponse:
        return respond(add(name, tokens))

    @app.get("/{name}/{tokens}")
    async def resume(name: str, tokens: int) -> StreamingResponse:
        return respond(read(name, tokens))


{"streamkeeper": use_streamkeeper, "chats": use_chats, "redis": use_redis}[sys.argv[1]]()
uvicorn.run(app, host="127.0.0.1", port=int(sys.argv[2]), log_level="warning", backlog=4096)
