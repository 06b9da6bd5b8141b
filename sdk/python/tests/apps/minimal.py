"""A chat that saves its history with `run.save`. Its routes and events are those of `useChat`."""

import asyncio
import hashlib
import json
import logging
import secrets
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, Any

from fastapi import BackgroundTasks, Cookie, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import FileResponse, PlainTextResponse, RedirectResponse, StreamingResponse
from pydantic import BaseModel

import streamkeeper

app = FastAPI()
app.add_middleware(streamkeeper.ResumableMiddleware)
answers = streamkeeper.Answers(format="ai-sdk")

SCRIPT = (
    "A script writes this, word by word. Reload the page, open a second tab, or close this one and "
    "come back: the answer continues, and nothing is shown twice. The button stops it for every "
    "tab."
)


async def model(messages: list[dict[str, Any]]) -> AsyncIterator[str]:
    """Replace this with your model."""
    for word in SCRIPT.split():
        await asyncio.sleep(0.15)
        yield word + " "


async def current_user(session: Annotated[str | None, Cookie()] = None) -> str:
    """Replace this with your login. Here each browser is a user."""
    if not session:
        raise HTTPException(401)
    return hashlib.sha256(session.encode()).hexdigest()[:32]


User = Annotated[str, Depends(current_user)]


class Question(BaseModel):
    id: str
    messages: list[dict[str, Any]]


def event(**data: str) -> str:
    return f"data: {json.dumps(data)}\n\n"


@app.post("/api/chat")
async def ask(
    request: Request, question: Question, user: User, afterwards: BackgroundTasks
) -> Response:
    run = await answers.keep(request, ["users", user, question.id])
    await run.save(question.messages)
    reply_id = secrets.token_hex(8)
    text = {"type": "text", "text": ""}
    afterwards.add_task(
        run.save, [*question.messages, {"id": reply_id, "role": "assistant", "parts": [text]}]
    )

    async def events() -> AsyncIterator[str]:
        yield event(type="start", messageId=reply_id) + event(type="text-start", id="0")
        async for delta in model(question.messages):
            text["text"] += delta
            yield event(type="text-delta", id="0", delta=delta)
        yield (
            event(type="text-end", id="0")
            + event(type="finish", finishReason="stop")
            + "data: [DONE]\n\n"
        )

    return StreamingResponse(events(), media_type="text/event-stream")


@app.get("/api/chat/{chat}/stream")
async def resume(request: Request, chat: str, user: User) -> Any:
    return await answers.resume(request, ["users", user, chat])


@app.post("/api/chat/{chat}/stop", status_code=204)
async def stop(chat: str, user: User) -> None:
    await answers.stop(["users", user, chat])


@app.get("/api/chat/{chat}")
async def history(chat: str, user: User) -> list[Any]:
    return await answers.load(["users", user, chat])


@app.exception_handler(streamkeeper.AnswerError)
async def report(request: Request, error: streamkeeper.AnswerError) -> Response:
    logging.error("%s", error)
    status = 400 if error.code == "invalid_name" else 503
    return PlainTextResponse(
        f"Streamkeeper cannot keep this chat: {error.code}. See the log.", status
    )


@app.get("/")
async def new_chat() -> Response:
    return RedirectResponse(f"/{secrets.token_hex(8)}")


@app.get("/{chat}")
async def page(session: Annotated[str | None, Cookie()] = None) -> Response:
    response = FileResponse(Path(__file__).with_name("page.html"))
    response.set_cookie(
        "session", session or secrets.token_hex(16), max_age=365 * 86400, httponly=True
    )
    return response
