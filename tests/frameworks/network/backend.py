"""The application of backends.mjs with FastAPI. Its clock, clients and server are in that process."""

import asyncio
import itertools
import json
import os
import random
import re
import selectors
import sys
import time

from fastapi import FastAPI, Request
from fastapi.responses import StreamingResponse

import streamkeeper
from streamkeeper._client import connections, responses

now = 1.0
time.monotonic = lambda: now
random.seed(0)
numbers = itertools.count()
unsent = []
replies = {}
clients = {}
tasks = set()


class Selector(selectors.DefaultSelector):
    """Instead of waiting, reports that this process is idle, and reads the next step."""

    has_stepped = False

    def select(self, timeout=None):
        global now
        # A real clock never stands still, so a deadline that has just come is soon in the past.
        now += 1e-7
        if timeout == 0:
            return []
        if self.has_stepped:
            wake_at = timeout and 1000 * (now + timeout - 1.001)
            print(json.dumps([wake_at, unsent]), flush=True)
            unsent.clear()
        self.has_stepped = True
        line = sys.stdin.readline() or os._exit(0)
        milliseconds, messages = json.loads(line)
        now = max(now, 1.001 + milliseconds / 1000)
        for kind, *values in messages:
            loop.call_soon(HANDLERS[kind], *values)
        return []


async def start(connection, method, url, headers, body, _seconds):
    """Replaces the network below the package's exchange."""
    id = next(numbers)
    replies[id] = loop.create_future()
    unsent.append(["store", id, method, url, headers, body.decode("latin-1")])
    given = await replies[id]
    if not given:
        raise ConnectionError
    connection.pieces = iter([given["body"].encode("latin-1")])
    return responses.Reply(given["status"], given["headers"])


async def read(connection, _seconds):
    return next(connection.pieces, None)


connections.Connection.start = start
connections.Connection.read = read
# A pool would wake the loop to close connections that were never open.
connections.SharedPool.put = lambda *_: None
# This process simulates hundreds of workers. If they shared one worker's limit of appends, some
# would wait, and a fault could hit the two pages of a history at different tokens.
connections._MAX_APPENDS = sys.maxsize

app = FastAPI()
app.add_middleware(streamkeeper.ResumableMiddleware)


async def model(steps):
    for step in steps:
        if step is None:
            raise RuntimeError("the model has failed")
        if isinstance(step, str):
            yield step
        else:
            await asyncio.sleep(step / 1000)


async def hook(end):
    pass


@app.get("/")
async def route(request: Request):
    call = request.scope["call"]
    options = {re.sub("([A-Z])", r"_\1", name).lower(): it for name, it in call["options"].items()}
    if options.pop("has_hook", False):
        options["on_end"] = hook
    if text := options.get("last_event"):
        options["last_event"] = lambda *_: text.replace("TIME", str(round(1000 * now)))
    answers = streamkeeper.Answers(
        "http://127.0.0.1/v1/stream",
        headers={"X-Worker": call["worker"]},
        on_error=lambda _: None,
        **options,
    )
    if call["verb"] == "stop":
        return await answers.stop(call["name"])
    if call["verb"] == "resume":
        return await answers.resume(request, call["name"])
    await answers.keep(request, call["name"])
    await asyncio.sleep(call["delayMs"] / 1000)
    return StreamingResponse(model(call["steps"]), media_type=call["type"])


async def exchange(id, call):
    async def send(message):
        if "status" in message:
            headers = {name.decode(): value.decode() for name, value in message["headers"]}
            unsent.append(["head", id, message["status"], headers])
        elif message["body"]:
            unsent.append(["data", id, message["body"].decode("latin-1")])

    headers = [(name.encode(), value.encode()) for name, value in call["headers"].items()]
    scope = {"type": "http", "method": "GET", "path": "/", "query_string": b"", "headers": headers}
    try:
        await app({**scope, "call": call}, clients[id].get, send)
        unsent.append(["end", id, False])
    except Exception:
        unsent.append(["end", id, True])
    del clients[id]


def serve(id, call):
    clients[id] = asyncio.Queue()
    clients[id].put_nowait({"type": "http.request"})
    task = loop.create_task(exchange(id, call))
    tasks.add(task)
    task.add_done_callback(tasks.discard)


def leave(id):
    if id in clients:
        clients[id].put_nowait({"type": "http.disconnect"})


def reply(id, given):
    future = replies.pop(id)
    if not future.done():
        future.set_result(given)


HANDLERS = {"serve": serve, "leave": leave, "reply": reply}
loop = asyncio.SelectorEventLoop(Selector())
loop.run_forever()
