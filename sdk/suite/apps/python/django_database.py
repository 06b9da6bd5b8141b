"""A chat in Django whose login and answers use PostgreSQL, with Django's default pool."""

import asyncio
import os
import secrets
from collections.abc import AsyncIterator
from typing import Any

from asgiref.sync import sync_to_async
from chat import DRAIN_SECONDS, answers
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.handlers.asgi import ASGIRequest
from django.db import connection
from django.http import HttpResponse
from django.urls import path

import streamkeeper
from streamkeeper.chats import Chats, PlainText, Turn

chats = Chats(answers, format=PlainText(), follow_for=600)


def select(query: str, *parameters: str) -> object:
    with connection.cursor() as cursor:
        cursor.execute(query, parameters)
        row = cursor.fetchone()
    return row[0] if row else None


async def answer(turn: Turn) -> AsyncIterator[str]:
    yield f"{await sync_to_async(select)('select count(*) from sessions')} session"
    if turn.messages[-1]["content"] == "endless":
        await asyncio.Event().wait()


async def chat(request: ASGIRequest, id: str) -> Any:
    query = "select name from sessions where token = %s"
    if not (user := await sync_to_async(select)(query, request.headers["token"])):
        return HttpResponse(status=401)
    return await chats.handle(request, ["users", str(user), id], answer)


urlpatterns = [path("chats/<id>", chat)]
DATABASE = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": "postgres",
    "USER": "postgres",
    "HOST": "127.0.0.1",
    "PORT": os.environ["DATABASE_PORT"],
    "CONN_HEALTH_CHECKS": True,
    "OPTIONS": {"pool": True},
}
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    SECRET_KEY=secrets.token_hex(),
    DATABASES={"default": DATABASE},
)
app = streamkeeper.ResumableMiddleware(get_asgi_application(), shutdown_timeout=DRAIN_SECONDS)
