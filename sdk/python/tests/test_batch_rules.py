"""The decisions of a batcher, which JavaScript shares."""

import asyncio
import json

import pytest

from gateway import Gateway, Handler
from kit import ROOT
from streamkeeper._client.batch_rules import pause_of, verdict_of
from streamkeeper._client.credentials import Access
from streamkeeper._client.failure import Failure
from streamkeeper._client.request import attempt
from streamkeeper._client.responses import Request


def cases_of(name):
    return json.loads((ROOT / "sdk/cases" / name).read_bytes())


@pytest.mark.parametrize("case", cases_of("paces.json"), ids=lambda case: case["why"])
def test_the_shared_cases_of_paces_hold(case):
    pause = pause_of(
        waiting=case.get("waiting", 1),
        is_urgent=case.get("isUrgent", False),
        answers=case.get("answers", 0),
        idle=case["idleMs"] / 1000,
        was_shared=case.get("wasShared", False),
        load=case.get("load"),
        round_time=case.get("roundMs", 0) / 1000,
        pace=case.get("paceMs", 20) / 1000,
        linger=case.get("lingerMs", 20) / 1000,
    )
    assert max(pause, 0) == pytest.approx(case["pauseMs"] / 1000)


@pytest.mark.parametrize("case", cases_of("batches.json"), ids=lambda case: str(case["status"]))
def test_the_shared_cases_of_failed_batches_hold(case, monkeypatch):
    def respond(handler):
        if not case["status"]:
            raise ConnectionError
        handler.reply(case["status"], [], filter(None, [case["body"].encode()]))

    monkeypatch.setattr(Handler, "do_POST", respond)
    failure = None
    with Gateway("") as gateway:
        request = Request("POST", gateway.url, result="results")
        try:
            asyncio.run(attempt(Access({}, None, False), request))
        except Failure as raised:
            failure = raised
    assert verdict_of(failure) == case["verdict"]
