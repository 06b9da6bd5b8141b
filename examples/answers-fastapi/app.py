"""A chat whose answers survive reloads and restarts. Its routes and events are those of the AI
SDK's `useChat`.
"""

import asyncio
import hashlib
import json
import logging
import os
import secrets
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Any

from fastapi import Cookie, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import FileResponse, PlainTextResponse, RedirectResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles
from pydantic import BaseModel

import history
import streamkeeper
from streamkeeper import merge_answer, merge_question
from streamkeeper.convert import mark_ending, to_prompt

app = FastAPI()
app.add_middleware(streamkeeper.ResumableMiddleware)
app.mount("/static", StaticFiles(packages=[("streamkeeper", "static")]))
answers = streamkeeper.Answers(history=history, format="ai-sdk", run_ahead=True)

# Otherwise the Back button shows an old history.
NO_STORE = {"cache-control": "no-store"}
PACE_SECONDS = int(os.environ.get("PACE", "150")) / 1000
SCRIPT = (
    "A script writes this, word by word. Reload the page, open a second tab, "
    "or close this one and come back: "
    "the answer continues, and nothing is shown twice. The button stops it for every tab."
)


def measure(message: dict[str, Any]) -> int:
    return sum(4000 if part.get("type") == "file" else len(str(part)) for part in message["parts"])


# The budget is in characters. Raise it to fit your model's context.
prompt = partial(to_prompt, budget=12_000, measure=measure)


async def model(messages: list[dict[str, Any]]) -> AsyncIterator[str]:
    """The script. It is as strict as a real model."""
    if any(earlier["role"] == later["role"] for earlier, later in pairwise(messages)):
        raise ValueError("Roles must alternate.")
    for word in SCRIPT.split():
        await asyncio.sleep(PACE_SECONDS)
        yield word + " "


async def chunks_of(deltas: AsyncIterator[str]) -> AsyncGenerator[dict[str, Any], None]:
    yield {"type": "start"}
    yield {"type": "text-start", "id": "0"}
    async for delta in deltas:
        yield {"type": "text-delta", "id": "0", "delta": delta}
    yield {"type": "text-end", "id": "0"}
    yield {"type": "finish", "finishReason": "stop"}


def scripted_answer(messages: list[dict[str, Any]]) -> AsyncGenerator[dict[str, Any], None]:
    return chunks_of(model(messages))


# Only a real model needs the package `openai`.
write_answer = import_module("provider").answer if os.environ.get("MODEL") else scripted_answer


async def current_user(session: Annotated[str | None, Cookie()] = None) -> str:
    """Replace this with your login. Here each browser is a user."""
    if not session:
        raise HTTPException(401, "Reload the page to log in.")
    return hashlib.sha256(session.encode()).hexdigest()[:32]


User = Annotated[str, Depends(current_user)]


class Question(BaseModel):
    id: str
    messages: list[dict[str, Any]] | None = None
    message: dict[str, Any] | None = None  # A page may send only its last message.
    key: str | None = None
    trigger: str | None = None
    seen: list[str] | None = None
    removed: list[str] | None = None


def event(chunk: dict[str, Any]) -> str:
    return f"data: {json.dumps(chunk)}\n\n"


@app.post("/api/chat")
async def ask(request: Request, question: Question, user: User) -> Response:
    sent = [question.message or {}] if question.messages is None else question.messages
    if not sent or not all(isinstance(message.get("parts"), list) for message in sent):
        raise HTTPException(400, "The request is not valid.")
    text = {"type": "text", "text": ""}
    metadata = {"isPartial": True}
    reply = {"id": secrets.token_hex(8), "role": "assistant", "parts": [text], "metadata": metadata}
    messages: list[Any] | None = None

    async def save(end: streamkeeper.End) -> None:
        await run.update(
            lambda stored: merge_answer(stored, [*messages, reply]) if messages else None
        )

    run = await answers.keep(request, ["users", user, question.id], key=question.key, on_end=save)
    messages = await run.update(lambda stored: merge_question(stored, question.model_dump()))
    if messages is None:
        raise HTTPException(409, "The chat has changed on another device.")
    chunks = mark_ending(write_answer(prompt(messages)))

    async def events() -> AsyncIterator[str]:
        async for chunk in chunks:
            text["text"] += chunk.get("delta", "")
            metadata.update(chunk.get("messageMetadata", {}))
            yield event({**chunk, "messageId": reply["id"]} if chunk["type"] == "start" else chunk)
        yield "data: [DONE]\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@app.get("/api/chat/{chat}/stream")
async def resume(request: Request, chat: str, user: User) -> Any:
    return await answers.resume(request, ["users", user, chat])


@app.post("/api/chat/{chat}/stop", status_code=204)
async def stop(chat: str, user: User, answer: str = "") -> None:
    await answers.stop(["users", user, chat], answer=answer)


@app.get("/api/chat/{chat}")
async def load(response: Response, chat: str, user: User) -> list[Any]:
    response.headers.update(NO_STORE)
    return await answers.load(["users", user, chat])


@app.exception_handler(streamkeeper.AnswerError)
@app.exception_handler(HTTPException)
async def report(request: Request, error: streamkeeper.AnswerError | HTTPException) -> Response:
    """The page shows the text of a response that has failed."""
    if isinstance(error, HTTPException):
        return PlainTextResponse(error.detail, error.status_code)
    if error.code == "invalid_name":
        return PlainTextResponse("A chat cannot have this id.", 400)
    logging.error("%s", error)
    if error.code == "invalid_option":
        return PlainTextResponse("The request is not valid.", 400)
    return PlainTextResponse(
        f"Streamkeeper cannot be used ({error.code}). Check STREAM_URL and STREAM_AUTH.", 503
    )


@app.get("/")
async def new_chat() -> Response:
    return RedirectResponse(f"/{secrets.token_hex(8)}")


@app.get("/{chat}")
async def page(session: Annotated[str | None, Cookie()] = None) -> Response:
    response = FileResponse(Path(__file__).with_name("page.html"), headers=NO_STORE)
    response.set_cookie(
        "session", session or secrets.token_hex(16), max_age=365 * 86400, httponly=True
    )
    return response
