"""A chat in FastAPI whose login and answers use PostgreSQL, with SQLAlchemy's default pool."""

import asyncio
import os
from collections.abc import AsyncIterator
from typing import Annotated, Any

from chat import DRAIN_SECONDS, answers
from fastapi import Depends, FastAPI, Header, HTTPException, Request
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import streamkeeper
from streamkeeper.chats import Chats, PlainText, Turn

URL = f"postgresql+psycopg://postgres@127.0.0.1:{os.environ['DATABASE_PORT']}"
engine = create_async_engine(URL, pool_pre_ping=True)
chats = Chats(answers, format=PlainText(), follow_for=600)
app = FastAPI()
app.add_middleware(streamkeeper.ResumableMiddleware, shutdown_timeout=DRAIN_SECONDS)


async def database() -> AsyncIterator[AsyncSession]:
    async with AsyncSession(engine) as session:
        yield session


# With the default scope, each open tab would hold its connection.
Session = Annotated[AsyncSession, Depends(database, scope="function")]


async def login(session: Session, token: Annotated[str, Header()]) -> str:
    query = text("select name from sessions where token = :token")
    if not (name := await session.scalar(query, {"token": token})):
        raise HTTPException(401)
    return str(name)


async def answer(turn: Turn) -> AsyncIterator[str]:
    async with AsyncSession(engine) as session:
        count = await session.scalar(text("select count(*) from sessions"))
    yield f"{count} session"
    if turn.messages[-1]["content"] == "endless":
        await asyncio.Event().wait()


@app.api_route("/chats/{id}", methods=["GET", "POST"])
async def chat(request: Request, id: str, user: Annotated[str, Depends(login)]) -> Any:
    return await chats.handle(request, ["users", user, id], answer)
