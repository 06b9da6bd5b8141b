"""Which responses count as the server's own, and where the configured headers go."""

import asyncio
import json

import pytest

from gateway import Gateway
from kit import ROOT
from streamkeeper import AnswerError, Answers
from streamkeeper._client.responses import Reply, Request, is_from_server


@pytest.mark.parametrize("case", json.loads((ROOT / "sdk/cases/responses.json").read_bytes()))
def test_the_shared_cases_hold(case):
    flags = {"is_live": case.get("isLive", False), "is_endless": case.get("isEndless", False)}
    headers = {"stream-incarnation": "1"} if case.get("isBound") else {}
    request = Request(case["method"], "", headers, result=case.get("result"), **flags)
    reply = Reply(case["status"], case["headers"], case["body"].encode())
    assert is_from_server(request, reply) == case["isFromServer"]


def test_a_read_confirms_a_bare_404_to_a_head(server, answers, name):
    with Gateway(server.url, lambda request: 404 if request.method == "HEAD" else None) as gateway:
        stream = Answers(gateway.url)._stream(name)
        assert asyncio.run(stream.find(0)) is None
        with answers.sync_writer(name) as answer:
            answer.send(1)
        with pytest.raises(AnswerError) as raised:
            asyncio.run(stream.find(0))
    assert raised.value.code == "unavailable"


def test_a_read_confirms_a_bare_204_to_a_delete_and_the_own_needs_none(server, name):
    def pretend(request):
        return 204 if request.method == "DELETE" else None

    async def job(gateway):
        stream = Answers(gateway.url, start_timeout=0)._stream(name)
        incarnation = await stream.create("text/plain")
        with pytest.raises(AnswerError, match="not from a stream server"):
            await incarnation.delete()
        gateway.fault = lambda request: None
        gateway.requests.clear()
        await incarnation.delete()
        assert (await stream.find(0), len(gateway.requests)) == (None, 2)
        gateway.fault = pretend
        await incarnation.delete()

    with Gateway(server.url, pretend) as gateway:
        asyncio.run(job(gateway))


def test_a_302_is_an_outage_and_a_307_passes_no_header_to_another_origin(server, name):
    def redirect(request):
        location = other.url.replace("/v1/stream", request.path)
        return (302 if len(front.requests) == 1 else 307), {"location": location}

    with Gateway(server.url) as other, Gateway(server.url, redirect) as front:
        assert Answers(front.url, headers={"X-Api-Key": "secret"}).sync_load(name) == []
    keys = [[request.headers["x-api-key"] for request in it.requests] for it in (front, other)]
    assert keys == [["secret", "secret"], [None]]
