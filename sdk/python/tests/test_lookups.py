"""The lookups in the local variables of uvicorn and the frameworks, and their warnings."""

import asyncio

import pytest
import uvicorn
from fastapi import Request, Response

import streamkeeper
from site_kit import RawTab, Site, events
from streamkeeper._answers.asgi.frames import warn_once

EVENT = "data: 1\n\n"


@pytest.fixture
def warnings(caplog):
    warn_once.cache_clear()
    return lambda: [text.split(",")[0] for text in caplog.messages if "cannot find" in text]


class RenamedResponse(Response):
    """A streamed response whose generator is not where the package expects it."""

    def __init__(self):
        self.status_code = 200
        self.background = None

    async def __call__(self, *asgi):
        await events([EVENT])(*asgi)


def test_the_installed_versions_cause_no_warning(server, warnings):
    async def pieces():
        yield EVENT

    async def mounted(scope, receive, send):
        await site.answers.keep(Request(scope), site.name)
        await events([EVENT])(scope, receive, send)

    with Site(server.url) as site:
        whole = Response(EVENT, media_type="text/event-stream")
        for response in (events(pieces()), events([EVENT]), whole):
            site.ask(response).has(b"data: 1").end()
        site.app.mount("/mounted", mounted)
        RawTab(f"{site.url}/mounted/", {}).has(b"data: 1").end()
    assert warnings() == []


def test_a_missing_generator_is_reported_once(site, warnings):
    for _ in range(2):
        site.ask(RenamedResponse()).has(b"data: 1").end()
    assert warnings() == ["cannot find the generator of a streamed response"]


def test_a_missing_server_is_reported_once(server, warnings, monkeypatch):
    serve = uvicorn.Server.serve
    monkeypatch.setattr(serve, "__code__", serve.__code__.replace(co_name="renamed"))
    for _ in range(2):
        with Site(server.url) as site:
            site.ask(events([EVENT])).has(b"data: 1").end()
    assert warnings() == ["cannot find uvicorn's server"]


def test_another_server_causes_no_warning(warnings):
    async def app(scope, receive, send):
        pass

    asyncio.run(streamkeeper.ResumableMiddleware(app)({"type": "websocket"}, None, None))
    assert warnings() == []
