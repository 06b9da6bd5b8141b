"""Responses that are not answers, and mistakes in the use of the middleware."""

import asyncio
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.middleware.cors import CORSMiddleware
from starlette.middleware.gzip import GZipMiddleware

import streamkeeper
from kit import FAILED, Application, Tab, fetch, new_tag, until
from site_kit import Site, events


@pytest.fixture(scope="module")
def worker(server):
    with Application("mistakes", server.url) as worker:
        yield worker


@pytest.fixture
def ask(worker, server):
    def ask(kind):
        name = new_tag()
        return Tab(f"{worker.url}/{kind}/{name}", {"a": 1}), name, f"{server.url}/{name}"

    return ask


def test_a_request_without_keep_is_cancelled_when_its_client_leaves(worker, ask):
    tab, name, url = ask("unkept")
    until(lambda: tab.data, "event")
    tab.leave()
    worker.says(f"aborted {name}")
    assert (tab.raw, fetch(url)[0]) == (f"data: {name}0 \n\n".encode(), 404)


def test_a_stop_reaches_the_generator_while_its_event_is_being_written(worker, ask, answers):
    """A generator that is cancelled at its `yield` would keep its model's connection until a
    garbage collection.
    """
    for _ in range(5):
        tab, name, _ = ask("busy")
        until(lambda tab=tab: tab.data, "event")
        assert asyncio.run(answers.stop(name))
        worker.says(f"cancelled {name}", seconds=20)
        assert tab.end().ending == "stopped"


def test_a_stop_cancels_a_handler_that_has_no_response_yet(worker, answers):
    name = new_tag()
    with ThreadPoolExecutor() as pool:
        asked = pool.submit(Tab, f"{worker.url}/slow/{name}", {"a": 1})
        worker.says(f"kept {name}")
        assert asyncio.run(answers.stop(name))
        worker.says(f"cancelled {name}", seconds=20)
        assert asked.result().end().ending == "stopped"


def test_another_status_is_passed_on_and_not_kept(ask):
    tab, _, url = ask("refusal")
    assert (tab.end().status, b"no tokens left" in tab.raw, fetch(url)[0]) == (429, True, 404)


def test_an_exception_before_the_response_is_a_500_and_ends_the_answer(worker, ask):
    tab, _, url = ask("exception")
    assert (tab.end().status, FAILED.encode() in fetch(url)[2]) == (500, True)
    worker.says("a bug before the response")


@pytest.mark.parametrize(
    ("kind", "cause"), [("json", "not application/json"), ("compressed", "before compression")]
)
def test_a_response_without_events_is_an_error(worker, ask, kind, cause):
    tab, _, url = ask(kind)
    assert (tab.end().status, fetch(url)[0]) == (500, 404)
    worker.says(cause)


def test_a_second_keep_is_an_error(ask):
    tab, _, url = ask("twice")
    assert (tab.end().raw.startswith(b"invalid_option"), fetch(url)[0]) == (True, 404)


def test_an_event_above_the_limit_fails_the_answer(worker, ask):
    tab, _, _ = ask("huge")
    assert (tab.end().data[0], len(tab.data), FAILED in tab.data[1]) == ("small", 2, True)
    worker.says("larger than 8388608 bytes")


def test_a_failed_background_task_does_not_change_the_answer(worker, ask):
    tab, _, url = ask("background")
    worker.says("ZeroDivisionError")
    assert (tab.end().data, fetch(url)[2]) == (["whole"], b": streamkeeper\n\ndata: whole\n\n")


def test_the_headers_of_the_response_stay(ask):
    tab, _, _ = ask("late-body")
    assert (tab.end().data, tab.response.headers["x-own"]) == (['{"a": 1}'], "header")


def test_the_request_body_can_be_read_after_the_client_has_left(worker, server):
    name, address = new_tag(), urlsplit(worker.url)
    with socket.create_connection((address.hostname, address.port)) as client:
        client.sendall(
            f"POST /late-body/{name} HTTP/1.1\r\nHost: localhost\r\nContent-Length: "
            "4\r\n\r\nbody".encode()
        )
        worker.says(f"kept {name}")
    until(lambda: fetch(f"{server.url}/{name}")[2].endswith(b"data: body\n\n"), "answer")


@pytest.mark.parametrize(
    ("given", "cause"), [(SimpleNamespace(scope={}), "add_middleware"), (object(), "WSGI")]
)
def test_keep_without_the_middleware_says_what_to_do(answers, given, cause):
    with pytest.raises(streamkeeper.AnswerError, match=cause):
        asyncio.run(answers.keep(given, "chat"))


def test_a_cancelled_request_ends_its_answer_as_interrupted(answers):
    name, sent = new_tag(), []

    async def app(scope, receive, send):
        await answers.keep(SimpleNamespace(scope=scope), name)
        await send(
            {
                "type": "http.response.start",
                "status": 200,
                "headers": [(b"content-type", b"text/event-stream")],
            }
        )
        await send(
            {"type": "http.response.body", "body": b"data: 1\n\ndata: half", "more_body": True}
        )
        request.cancel()
        await asyncio.Event().wait()

    async def send(message):
        sent.append(message)

    async def main():
        nonlocal request
        incoming = asyncio.Queue()
        incoming.put_nowait({"type": "http.request"})
        request = asyncio.create_task(
            streamkeeper.ResumableMiddleware(app)({"type": "http"}, incoming.get, send)
        )
        await asyncio.wait([request])

    request = None
    asyncio.run(main())
    stored = fetch(answers.url(name))[2]
    assert request.cancelled()
    assert stored.startswith(b": streamkeeper\n\ndata: 1\n\n: streamkeeper interrupted\n")


async def add_header(request, call_next):
    response = await call_next(request)
    response.set_cookie("seen", "yes")
    return response


MIDDLEWARE = {
    "cors": Middleware(CORSMiddleware, allow_origins=["http://localhost"]),
    "http": Middleware(BaseHTTPMiddleware, dispatch=add_header),
    "gzip": Middleware(GZipMiddleware),
    "ours": Middleware(streamkeeper.ResumableMiddleware),
}
ORIGIN = {"Origin": "http://localhost"}


def site_with(server, order):
    """`order` names the middleware, from the outermost one."""

    def wrap(app):
        app.user_middleware.extend(MIDDLEWARE[name] for name in order.split())
        return app

    return Site(server.url, wrap)


@pytest.mark.parametrize(
    "order", ["ours cors", "cors ours", "ours http cors", "ours cors http gzip", "http cors ours"]
)
def test_a_joined_response_has_the_headers_of_the_first_one(server, order):
    with site_with(server, order) as site:
        tabs = [site.ask(events([f"data: {n}\n\n"]), ORIGIN, key="k").end() for n in (1, 2)]
    first, joined = (tab.response.headers for tab in tabs)
    assert first["access-control-allow-origin"] == "http://localhost"
    for name in ("access-control-allow-origin", "vary", "set-cookie", "content-type"):
        assert joined.get_all(name) == first.get_all(name)
    assert (b"data: 1" in tabs[1].raw, site.errors) == (True, [])


@pytest.mark.parametrize("order", ["ours cors", "cors ours", "ours http cors", "ours cors http"])
def test_a_question_that_is_stopped_before_its_response_has_cors_headers(server, order):
    async def respond(_):
        await site.answers.stop(site.name)
        await asyncio.Event().wait()

    with site_with(server, order) as site:
        tab = site.ask(respond, ORIGIN).end()
    assert tab.response.headers["access-control-allow-origin"] == "http://localhost"
    assert b"streamkeeper stopped" in tab.raw


def test_a_handler_that_responds_just_as_its_stop_takes_effect_ends_as_stopped(server):
    with site_with(server, "ours http cors") as site:

        async def respond(run):
            await asyncio.to_thread(site.stop)
            await asyncio.to_thread(until, lambda: run.stopped, "stop")
            # Block the event loop until the handler's grace period after the stop has passed.
            time.sleep(0.6)  # noqa: ASYNC251
            return events(["data: late\n\n"])

        tab = site.ask(respond).end()
    assert (tab.response.status, b'"stopped"' in tab.raw, site.errors) == (200, True, [])
