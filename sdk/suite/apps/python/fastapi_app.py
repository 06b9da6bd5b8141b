"""FastAPI, for any ASGI server."""

from typing import Any

from chat import DRAIN_SECONDS, answers, end_hook, model, name, refusal
from fastapi import FastAPI, Request, Response
from fastapi.responses import StreamingResponse

import streamkeeper

app = FastAPI()
app.add_middleware(streamkeeper.ResumableMiddleware, shutdown_timeout=DRAIN_SECONDS)


@app.post("/chats/{chat}")
async def ask(request: Request, chat: str) -> Response:
    question = await request.json()
    run = await answers.keep(request, name(request, chat), on_end=end_hook(question))
    await run.save(question["messages"])
    return StreamingResponse(model(question["messages"]), media_type=question["type"])


@app.get("/chats/{chat}")
async def resume(request: Request, chat: str) -> Any:
    return await answers.resume(request, name(request, chat))


@app.post("/chats/{chat}/stop", status_code=204)
async def stop(request: Request, chat: str) -> None:
    await answers.stop(name(request, chat))


@app.get("/chats/{chat}/history")
async def history(request: Request, chat: str) -> Any:
    return await answers.load(name(request, chat))


@app.exception_handler(streamkeeper.AnswerError)
async def refuse(_: Request, error: streamkeeper.AnswerError) -> Response:
    return Response(*refusal(error))
