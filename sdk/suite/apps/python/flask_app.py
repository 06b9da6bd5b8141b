"""Flask, with the synchronous verbs."""

from collections.abc import Iterator
from typing import Any

from chat import answers, name, refusal, sync_end_hook, sync_model
from flask import Flask, request

import streamkeeper

app = Flask(__name__)
app.register_error_handler(streamkeeper.AnswerError, refusal)


@app.post("/chats/<chat>")
def ask(chat: str) -> Any:
    question = request.get_json()

    def answer(run: Any) -> Iterator[bytes]:
        run.save(question["messages"])
        return sync_model(question["messages"])

    return answers.sync_keep(
        request,
        name(request, chat),
        answer,
        content_type=question["type"],
        on_end=sync_end_hook(question),
    )


@app.get("/chats/<chat>")
def resume(chat: str) -> Any:
    return answers.sync_resume(request, name(request, chat))


@app.post("/chats/<chat>/stop")
def stop(chat: str) -> Any:
    answers.sync_stop(name(request, chat))
    return "", 204


@app.get("/chats/<chat>/history")
def history(chat: str) -> Any:
    return answers.sync_load(name(request, chat))
