"""The Python back end of the tests. ../worker.mjs describes its routes."""

import dataclasses
import json
import os
import re
from functools import partial
from types import SimpleNamespace

import httpx
from starlette.applications import Starlette
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Route

from streamkeeper import AnswerError, Answers, ResumableMiddleware
from streamkeeper.chats import AiSdk, ChatError, Chats, PlainText

MODEL_URL = os.environ["MODEL_URL"]
# The model has no TLS, and loading the certificates would slow down each start.
client = httpx.AsyncClient(
    timeout=None, trust_env=False, verify=False, limits=httpx.Limits(max_keepalive_connections=0)
)


async def on_end(end):
    await client.post(f"{MODEL_URL}/ends", json=dataclasses.asdict(end))


def profile(text=False, queue=False, **given):
    options = {re.sub("([A-Z])", r"_\1", name).lower(): value for name, value in given.items()}
    admits_all = options.pop("admits_all", False)
    route = {"admit": None if admits_all else admit}
    if "browser_tools" in options:
        route["browser_tools"] = options.pop("browser_tools")
    own = {
        name: options.pop(name)
        for name in ("max_body", "queue_timeout", "follow_for")
        if name in options
    }
    format = PlainText() if text else AiSdk()
    return Chats(Answers(**options), format=format, on_end=on_end, **own), queue, route


async def model(name, turn):
    response = await client.send(
        client.build_request("POST", MODEL_URL, json={**vars(turn), "name": name}), stream=True
    )

    async def body():
        try:
            async for piece in response.aiter_bytes():
                yield piece
        finally:
            await response.aclose()

    return StreamingResponse(
        body(), response.status_code, media_type=response.headers["content-type"]
    )


def admit(turn):
    if turn.body.get("refuse"):
        return Response("Too many questions.", 429)
    if not (link := turn.body.get("link")):
        return None
    parts = [
        {**part, "url": link} if "url" in part else part for part in turn.messages[-1]["parts"]
    ]
    return {"message": {**turn.messages[-1], "parts": parts}}


PROFILES = {
    name: profile(**options) for name, options in json.loads(os.environ["PROFILES"]).items()
}
answers = Answers(start_timeout=60)


async def enqueue(job):
    (await client.post(f"{MODEL_URL}/jobs", json=job)).raise_for_status()


async def call(request):
    asked = await request.json()
    verb, args, chats = asked["verb"], asked["args"], PROFILES["chat"][0]
    if verb == "write":
        args.append(partial(model, args[0]["name"]))
    try:
        if verb.startswith("answers."):
            function = getattr(answers, verb.removeprefix("answers."))
            return JSONResponse({"result": await function(*args)})
        if verb == "list":
            return JSONResponse(
                {"result": dataclasses.asdict(await chats.list(args[0], **dict(*args[1:])))}
            )
        if verb == "add":
            return JSONResponse({"result": await chats.add(*args[:2], **dict(*args[2:]))})
        if verb == "erase":
            erasure = await chats.erase(*args)
            result = {"chats": erasure.chats, "notErased": erasure.not_erased}
            doubts = {"doubtful": erasure.doubtful} if erasure.doubtful else {}
            return JSONResponse({"result": {**result, **doubts}})
        return JSONResponse({"result": await getattr(chats, verb)(*args)})
    except (AnswerError, ChatError) as error:
        return JSONResponse({"error": error.code, "message": str(error)})


async def save_ending(end):
    await end.save([end.reason])


async def answer_route(request):
    name = ["users", request.path_params["user"], request.path_params["id"]]
    if request.method == "GET":
        return await answers.resume(request, name)
    asked = await request.json()
    run = await answers.keep(
        request,
        name,
        key=asked.get("key"),
        join=asked.get("join", False),
        on_end=save_ending if asked.get("hook") else None,
    )
    if saves := asked.get("saves"):
        await run.update(lambda stored: [*stored, saves])
    return await model(name, SimpleNamespace(body=asked["body"]))


async def refuse(request, error):
    return JSONResponse({"code": error.code}, 500)


async def route(request):
    path = request.path_params
    chats, queue, options = PROFILES[path["profile"]]
    name = ["users", path["user"], path["id"]]
    if queue:
        return await chats.handle(request, name, enqueue=enqueue, **options)
    return await chats.handle(request, name, partial(model, name), **options)


routes = [
    Route("/call", call, methods=["POST"]),
    Route("/answers/{user}/{id}", answer_route, methods=["GET", "POST"]),
    Route("/{profile}/{user}/{id}", route, methods=["GET", "POST", "PUT"]),
]
starlette = Starlette(routes=routes, exception_handlers={AnswerError: refuse})
app = ResumableMiddleware(starlette, shutdown_timeout=2)
