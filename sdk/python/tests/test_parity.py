"""Sends the same calls through both packages, and compares results, errors and headers."""

import asyncio
import json
import os
import random
import re
import subprocess

import pytest
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

import streamkeeper
from kit import HERE, LONG, SEED, fetch, new_tag, require_npm_package
from site_kit import Site, events

EVENTS = "text/event-stream"
TRANSPORT_HEADERS = {"connection", "content-length", "date", "keep-alive", "server"}
REPLACED = ': streamkeeper note {"writer":"w","key":"k"}\n\ndata: old\n\n'
REPLACED += ": streamkeeper replaced\nevent: abort\ndata: {}\n\n"


def keep(word="new", **members):
    call = {"function": "keep", "status": 200, "type": EVENTS, "body": f"data: {word}\n\n"}
    return {**call, "options": {}, **members}


def resume(**members):
    return {"function": "resume", "skips": False, **members}


def put(path="", body="", **headers):
    """A stream that another program has left."""
    return {"function": "put", "path": path, "body": body, "headers": headers}


STOP = {"function": "stop"}
LOAD = {"function": "load"}
KEY = {"key": "k"}
TURN = '[{"from":0,"messages":[],"run":"7"}]'
JSON = {"content-type": "application/json"}
OPEN = {"content-type": EVENTS}
CLOSED = {"content-type": EVENTS, "stream-closed": "true"}

SEQUENCES = {
    "unknown event": ([keep("old"), keep(after=99)], "data: new"),
    "known event": ([keep(body="data: 1\n\ndata: 2\n\n"), keep(after=1)], "data: 2"),
    "key of a replaced answer": ([put("", REPLACED, **CLOSED), keep(options=KEY)], "data: old"),
    "save after a deletion": ([keep(), keep(deletes=True, saves=[1], status=429), LOAD], "[1]"),
    "plain text": ([keep(type="text/plain", options={"exact": True}), resume()], "nosniff"),
    "running answer": ([put("", "data: old\n\n", **OPEN), STOP, resume()], "stopped"),
    "foreign stream": ([put("", "[1]", **JSON), STOP, resume(), keep()], "not_event_stream"),
    "foreign marker": ([keep("old"), put("/.next", "[1]", **JSON), keep(), resume()], "data: new"),
    "chat list": ([keep(path="/.chats"), resume(path="/.chats")], "invalid_name"),
    "marker": ([keep(path="/.next")], "invalid_name"),
    "history of an answer": ([keep(), keep(path="/history")], "invalid_name"),
    "history of a chat": ([put("/history", **JSON), keep(path="/history")], "invalid_name"),
    "history of nothing": ([keep("old", path="/history"), keep(path="/history")], "data: new"),
    "run of a chat": (
        [put("/history", TURN, **JSON), put("/runs/7", **OPEN), keep(path="/runs/7")],
        "invalid_name",
    ),
    "run of no chat": ([keep(saves=[1]), keep(path="/runs/7"), keep(path="/runs/7")], "data: new"),
}


def random_call(chance, number):
    options = chance.choice([{}, {}, KEY, {"key": "j"}, {"join": True}, {"exact": True}])
    after = chance.choice([None, None, 1, 2, 9])
    outcome = chance.choice(
        [
            {"body": f"data: {number}\n\ndata: end\n\n"},
            {"body": 'data: {"type":"start"}\n\n'},
            {"type": "application/x-ndjson", "body": f"{number}\n", "options": {"exact": True}},
            {"type": "application/json"},
            {"status": 429, "type": "application/json"},
            {"throws": True},
        ]
    )
    asking = keep(**{"options": options, "saves": chance.choice([None, [number]]), **outcome})
    return chance.choice(
        [asking, {**asking, "after": after}, resume(after=after), resume(skips=True), STOP, LOAD]
    )


class Worker:
    """Makes calls with the Python package. `node/calls.mjs` is its twin."""

    def __init__(self, url):
        self.reported = []
        self.answers = streamkeeper.Answers(url, on_error=self.report)
        self.app = streamkeeper.ResumableMiddleware(self.route)

    def report(self, error):
        self.reported.append(getattr(error, "code", "exception"))

    async def __call__(self, scope, receive, send):
        try:
            await self.app(scope, receive, send)
        except Exception as error:
            await JSONResponse(getattr(error, "code", "exception"), 500)(scope, receive, send)

    async def route(self, scope, receive, send):
        request = Request(scope, receive)
        response = await self.serve(request, await request.json())
        await response(scope, receive, send)

    async def serve(self, request, call):
        name = call.get("name")
        if call["function"] == "keep":
            return await self.model(call, await self.answers.keep(request, name, **call["options"]))
        if call["function"] == "resume":
            return await self.answers.resume(request, name, skip_finished=call["skips"])
        if call["function"] == "stop":
            await self.answers.stop(name)
            return Response(None, 204)
        if call["function"] == "load":
            return JSONResponse(await self.answers.load(name))
        response = JSONResponse(self.reported)
        self.reported = []
        return response

    async def model(self, call, run):
        if call.get("deletes"):
            await asyncio.to_thread(fetch, self.answers.url(call["name"]), "DELETE")
        if call.get("saves"):
            await run.save(call["saves"])
        if call.get("throws"):
            raise RuntimeError("no model")
        return events([call["body"]], call["type"], status_code=call["status"])


@pytest.fixture(scope="module")
def workers(server):
    require_npm_package()
    environment = {**os.environ, "STREAM_URL": server.url, "STREAM_AUTH": ""}
    command = ["node", HERE / "node/calls.mjs"]
    with (
        subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as node,
        Site(server.url, lambda _: Worker(server.url)) as python,
    ):
        try:
            yield f"http://127.0.0.1:{int(node.stdout.readline())}", python.url
        finally:
            node.kill()


def observe(server, worker, calls):
    """What a client sees of each call, and at the end the errors that `on_error` has received."""
    base = new_tag()
    seen = []
    for call in [*calls, {"function": "reported"}]:
        name = base + call.get("path", "")
        if call["function"] == "put":
            fetch(f"{server.url}/{name}", "PUT", call["headers"], call["body"].encode())
            continue
        asked = {}
        if call.get("after"):
            incarnation = fetch(f"{server.url}/{name}", "HEAD")[1]["stream-incarnation"]
            asked["last-event-id"] = f"{incarnation}:{call['after']}"
        status, headers, body = fetch(worker, "POST", asked, json.dumps({**call, "name": name}))
        seen.append((call, status, comparable_headers(status, headers), comparable_body(body)))
    return seen


def comparable_headers(status, headers):
    """The frameworks add headers for the transport, and a charset to a refusal."""
    members = {name.lower(): value for name, value in headers.items()}
    for name in (*TRANSPORT_HEADERS, "transfer-encoding", *(["content-type"] * (status == 429))):
        members.pop(name, None)
    return members


def comparable_body(body):
    """The lines of each event. With `request`, the npm package sends an id before its data."""
    text = re.sub(r"id: [0-9a-f]{32}", "id: INCARNATION", body.decode())
    text = re.sub(r"^: (streamkeeper|heartbeat)\n", "", text, flags=re.MULTILINE)
    return [sorted(block.split("\n")) for block in text.split("\n\n")]


@pytest.mark.parametrize("name", SEQUENCES)
def test_both_packages_follow_the_documented_rule(server, workers, name):
    calls, expected = SEQUENCES[name]
    node, python = (observe(server, worker, calls) for worker in workers)
    assert python == node
    assert expected in str(python[-2][1:])


@pytest.mark.parametrize("seed", range(SEED, SEED + (200 if LONG else 12)))
def test_both_packages_agree_on_random_calls(server, workers, seed):
    chance = random.Random(seed)
    calls = [random_call(chance, number) for number in range(12)]
    node, python = (observe(server, worker, calls) for worker in workers)
    for in_python, in_node in zip(python, node, strict=True):
        assert in_python == in_node, json.dumps(calls)
