"""A Django project with a login from SQLite, around the files of its guide in the folder GUIDE."""

import asyncio
import os
import sys
import threading
import time

import celery
import django
from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.management import call_command
from django.db import connection, connections
from django.db.backends.signals import connection_created
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse
from django.urls import path

import streamkeeper
from streamkeeper.chats import Chats, PlainText

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    SECRET_KEY="test",
    INSTALLED_APPS=[f"django.contrib.{app}" for app in ("auth", "contenttypes", "sessions")],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": f"{os.environ['GUIDE']}/db.sqlite",
            "OPTIONS": {"init_command": "PRAGMA synchronous=OFF"},
        }
    },
)
django.setup()
call_command("migrate", verbosity=0)
connections.close_all()
celery.Celery(broker="memory://", task_always_eager=True).set_default()

sys.path.insert(0, os.environ["GUIDE"])
import api  # noqa: E402
import views  # noqa: E402
from django.contrib import auth  # noqa: E402
from rest_framework.decorators import api_view  # noqa: E402

opened = []
connection_created.connect(lambda connection, **_: opened.append(connection), weak=False)
chats = Chats(format=PlainText())
unblocked = threading.Event()
hooks = []


def query(blocks=False):
    with connection.cursor() as cursor:
        cursor.execute("select 1")
    if blocks:
        unblocked.wait(120)


def login(request):
    auth.login(request, auth.get_user_model().objects.create_user("ann"))
    return HttpResponse()


def held():
    return sum(each.connection is not None for each in opened)


async def state(request):
    return JsonResponse({"opened": len(opened), "held": held(), "hooks": hooks})


async def unblock(request):
    unblocked.set()
    return HttpResponse()


async def scripted(request, id):
    async def answer(turn):
        question = turn.messages[-1]["content"]
        await sync_to_async(query)(question == "blocks")
        yield "queried"
        if question == "failed":
            raise RuntimeError("a scripted failure")
        if question == "stopped":
            await asyncio.Event().wait()

    return await chats.handle(request, ["scripted", id], answer)


def blocking_hook(end):
    # As with a pool of one connection.
    while held():
        time.sleep(0.01)
    query()
    hooks.append(end.reason)


async def async_hook(end):
    await sync_to_async(blocking_hook)(end)


async def kept(request, id):
    await request.auser()
    if request.method == "GET":
        return await streamkeeper.resume(request, id)

    async def model():
        yield "data: 1\n\n"
        await asyncio.Event().wait()

    hook = async_hook if "async" in request.GET else blocking_hook
    await streamkeeper.keep(request, id, on_end=hook)
    return StreamingHttpResponse(model(), content_type="text/event-stream")


@api_view(["GET", "POST"])
def kept_in_rest(request, id):
    if request.method == "GET":
        return async_to_sync(streamkeeper.resume)(request, id)

    async def model():
        yield "data: 1\n\n"

    async_to_sync(streamkeeper.keep)(request, id)
    return StreamingHttpResponse(model(), content_type="text/event-stream")


urlpatterns = [
    *views.urlpatterns,
    path("rest/<id>", api.chat),
    path("scripted/<id>", scripted),
    path("kept/<id>", kept),
    path("kept-in-rest/<id>", kept_in_rest),
    *(path(view.__name__, view) for view in (login, state, unblock)),
]
app = streamkeeper.ResumableMiddleware(get_asgi_application())
