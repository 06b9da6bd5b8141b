"""A chat with Pydantic AI, an approval and a list of chats, for any number of tabs and workers."""

import hashlib
import logging
import secrets
from functools import partial
from pathlib import Path
from typing import Annotated, Any

from fastapi import Cookie, Depends, FastAPI, Request, Response
from fastapi.responses import FileResponse, PlainTextResponse
from fastapi.staticfiles import StaticFiles
from model import agent
from starlette.exceptions import HTTPException

from streamkeeper import AnswerError, ResumableMiddleware
from streamkeeper.chats import ChatError, ChatPage, Chats
from streamkeeper.convert import pydantic_answer, to_prompt

PAGE = Path(__file__).resolve().parents[1] / "chat-aisdk/dist"
NO_STORE = {"cache-control": "no-store"}

chats = Chats()
app = FastAPI()
# At SIGTERM, the running answers finish. The tabs connect to the next worker.
app.add_middleware(ResumableMiddleware, shutdown_timeout=20)


def measure(message: dict[str, Any]) -> int:
    return sum(4000 if part.get("type") == "file" else len(str(part)) for part in message["parts"])


# The budget is in characters. Raise it to fit your model's context.
prompt = partial(to_prompt, budget=12_000, measure=measure)


async def current_user(session: Annotated[str | None, Cookie()] = None) -> str:
    """Replace this with your login. Here each browser is a user."""
    if not session:
        raise HTTPException(401, "Reload the page to log in.")
    return hashlib.sha256(session.encode()).hexdigest()[:32]


User = Annotated[str, Depends(current_user)]


# With `path`, an id that contains a slash also reaches `handle`, which explains the refusal.
@app.get("/api/chats/{id:path}")
@app.post("/api/chats/{id:path}")
async def chat(request: Request, id: str, user: User) -> Any:
    name = ["users", user, id]
    return await chats.handle(request, name, partial(pydantic_answer, agent=agent, prompt=prompt))


@app.get("/api/chats")
async def list_chats(response: Response, user: User, after: str | None = None) -> ChatPage:
    response.headers.update(NO_STORE)
    return await chats.list(["users", user], after=after)


@app.put("/api/chats/{id}/title", status_code=204)
async def rename_chat(id: str, text: str, user: User) -> None:
    await chats.rename(["users", user, id], text)


@app.delete("/api/chats/{id}", status_code=204)
async def delete_chat(id: str, user: User) -> None:
    await chats.delete(["users", user, id])


@app.delete("/api/chats/{id}/messages/{message}", status_code=204)
async def remove_message(id: str, message: str, user: User) -> None:
    await chats.remove(["users", user, id], message)


@app.exception_handler(AnswerError)
@app.exception_handler(ChatError)
@app.exception_handler(HTTPException)
async def report(request: Request, error: AnswerError | ChatError | HTTPException) -> Response:
    """The page shows the text of a response that has failed."""
    if isinstance(error, HTTPException):
        return PlainTextResponse(error.detail, error.status_code)
    if isinstance(error, ChatError):
        return PlainTextResponse(str(error), error.status)
    if error.code == "invalid_name":
        return PlainTextResponse("A chat cannot have this id.", 400)
    logging.error("%s", error)
    return PlainTextResponse(
        f"Streamkeeper cannot be used ({error.code}). Check STREAM_URL and STREAM_AUTH.", 503
    )


@app.get("/")
async def page(session: Annotated[str | None, Cookie()] = None) -> Response:
    response = FileResponse(PAGE / "index.html", headers=NO_STORE)
    session = session or secrets.token_hex(16)
    response.set_cookie("session", session, max_age=365 * 86400, httponly=True)
    # The page keeps the drafts of each user apart. This cookie grants nothing.
    response.set_cookie("user", await current_user(session), max_age=365 * 86400)
    return response


app.mount("/", StaticFiles(directory=PAGE))
