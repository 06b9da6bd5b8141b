"""The option `run_ahead`, an application's own last event, and stops that name their answer.

`sdk/suite` tests clients that reconnect, with both packages.
"""

import asyncio
import re
import threading
import time

import pytest
from flask import Flask, request

from gateway import Gateway
from kit import fetch, until
from site_kit import events, silent_after
from streamkeeper import AnswerError, Answers

QUIET = {"heartbeat": 600, "dead_after": 900}


def data(tab):
    return re.findall(r"^data: (.*)$", tab.raw.decode(), re.MULTILINE)


def may_wait(request):
    return request.method == ("DELETE" if ".next" in request.path else "POST")


@pytest.fixture
def gateway(site):
    """The site runs ahead behind this gateway, which delays appends unless `stores` is set."""
    stores = threading.Event()
    stores.set()

    def delay(request):
        if may_wait(request):
            stores.wait(60)

    with Gateway(site.stream_url, delay) as gateway:
        gateway.stores = stores
        site.stream_url = gateway.url
        site.configure(run_ahead=True, **QUIET)
        try:
            yield gateway
        finally:
            stores.set()


def unstored(gateway, pieces):
    async def respond(_):
        gateway.stores.clear()
        return events(pieces)

    return respond


@pytest.mark.parametrize("final", ["[DONE]", '{"type": "finish"}', "2\nid: own"])
def test_tokens_do_not_wait_for_storage_but_a_final_event_and_the_hook_do(site, gateway, final):
    texts = []
    pieces = ["data: 1\n\n", f"data: {final}\n\n", "data: 3\n\n"]
    tab = site.ask(unstored(gateway, pieces), on_end=lambda end: texts.append(end.sync_text()))
    tab.has(b"data: 1")
    time.sleep(0.2)
    assert (data(tab), texts) == (["1"], [])
    gateway.stores.set()
    assert (tab.end().raw, texts) == (site.resume().end().raw, ["".join(pieces)])


@pytest.mark.parametrize("change", ["stop", "close"])
def test_a_client_that_is_ahead_sees_a_stop_as_a_stop_and_a_plain_close_as_a_failure(
    site, gateway, answers, change
):
    tab = site.ask(unstored(gateway, silent_after("data: 1\n\n"))).has(b"data: 1")
    url = answers.url(site.name)
    if change == "stop":
        answers.sync_stop(site.name)
    else:
        fetch(url, "POST", {"stream-closed": "true"})
    gateway.stores.set()
    ending = "stopped" if change == "stop" else "failed"
    assert re.search(f"data: 1\n.*\n\n: streamkeeper {ending}\n", tab.end().raw.decode())


def test_text_flows_during_an_outage_until_a_mebibyte_waits(site, gateway):
    texts = [f"{number:<50000}" for number in range(60)]
    tab = site.ask(unstored(gateway, [f"data: {text}\n\n" for text in texts])).has(b"data: 20 ")
    time.sleep(0.2)
    assert len(tab.raw) < 1.7 * 2**20
    gateway.stores.set()
    assert data(tab.end()) == texts


def test_a_wsgi_client_that_does_not_read_misses_nothing(server, name):
    texts = [f"{number:<50000}" for number in range(60)]
    answers = Answers(server.url, run_ahead=True)
    with Flask(__name__).test_request_context(headers={"Streamkeeper-Answer": "new"}):
        response = answers.sync_keep(request, name, [f"data: {text}\n\n" for text in texts])
    body = iter(response.response)
    next(body)
    until(lambda: answers.sync_status(name) == "done", "end")
    assert re.findall(r"data: (.*)", b"".join(body).decode()) == texts
    assert response.headers["Streamkeeper-Answer"].endswith(":0:0")


def test_a_first_question_takes_one_request_before_its_first_event_and_a_second_one_six(
    site, gateway
):
    site.ask(events(["data: 1\n\n"])).end()
    site.name += "x"
    for expected in ("PUT", "DELETE GET POST PUT PUT PUT"):
        gateway.requests.clear()
        gateway.stores.clear()
        tab = site.ask(events(["data: 1\n\n"])).has(b"data: 1")
        # Some requests overlap, and the read of the marker overlaps with the first event.
        needed = [it for it in gateway.requests if not may_wait(it)]
        methods = [it.method for it in needed if it.method != "GET" or ".next" not in it.path]
        assert " ".join(sorted(methods)) == expected
        gateway.stores.set()
        tab.end()
        until(lambda: fetch(f"{site.answers.url(site.name)}/.next", "HEAD")[0] == 404, "release")


def test_a_lone_answer_is_stored_ten_times_a_second_at_most(site, gateway):
    async def tokens():
        for number in range(50):
            await asyncio.sleep(0.01)
            yield f"data: {number}\n\n"

    start = time.monotonic()
    site.ask(events(tokens())).end()
    appends = [it for it in gateway.requests if b"data: " in it.body]
    assert len(appends) <= 3 + 20 * (time.monotonic() - start)


@pytest.mark.parametrize(
    ("kind", "exact"),
    [
        ("text/event-stream", False),
        ("text/event-stream", True),
        ("application/x-ndjson", True),
        ("text/plain", True),
    ],
)
def test_readers_receive_the_last_event_of_the_application(site, answers, kind, exact):
    site.configure(exact=exact, last_event=lambda code, text: f"data: {code} {text}\n\n")
    own = site.ask(events(silent_after("data: 1\n\n"), kind)).has(b"data: 1")
    answers.sync_stop(site.name)
    for tab in (own, site.resume()):
        assert data(tab.end()) == ["1", "stopped The answer was stopped."]
    if not exact:
        last_id = re.findall(r"id: (.*)", own.raw.decode())[-1]
        assert site.resume(headers={"Last-Event-ID": last_id}).end().status == 204


@pytest.mark.parametrize(
    ("own", "marked"),
    [
        ("data: end\n\n", ": streamkeeper unstored\ndata: end\n\n"),
        ("\n: own\n\ndata: end\r\n\r\n", "\n: own\n\n: streamkeeper unstored\ndata: end\r\n\r\n"),
        ("data: end", "data: end"),
    ],
)
def test_only_resumable_fetch_receives_a_mark_in_an_unstored_event(site, own, marked):
    site.configure(exact=True, run_ahead=True, last_event=lambda *_: own)
    answer = events(silent_after("data: 1\n\n"))
    resumable = site.ask(answer, {"Streamkeeper-Answer": "new"}).has(b"data: 1")
    plain = site.resume().has(b"data: 1")
    fetch(site.answers.url(site.name), "DELETE")
    assert resumable.end().raw.decode() == f"data: 1\n\n{marked}"
    assert plain.end().raw.decode() == f"data: 1\n\n{own}"


def test_a_stop_is_marked_for_resumable_fetch_whose_position_may_never_be_stored(site):
    site.configure(exact=True, run_ahead=True, last_event=lambda *_: "data: end\n\n")
    answer = events(silent_after("data: 1\n\n"))
    resumable = site.ask(answer, {"Streamkeeper-Answer": "new"}).has(b"data: 1")
    site.stop()
    assert resumable.end().raw.decode() == "data: 1\n\n: streamkeeper unstored\ndata: end\n\n"


@pytest.mark.parametrize(
    ("last_event", "errors"), [(lambda *_: None, 0), (lambda *_: 7, 1), (lambda: "", 1)]
)
def test_a_last_event_that_is_missing_or_fails_is_replaced(site, last_event, errors):
    site.configure(last_event=last_event)
    tab = site.ask(events(silent_after()))
    site.stop()
    assert (b"event: abort" in tab.end().raw, len(site.errors)) == (True, errors)


def test_a_stop_that_names_its_answer_ends_neither_a_newer_one_nor_a_waiting_question(site):
    first = site.ask(events(["data: 1\n\n"]), {"Streamkeeper-Answer": "new"}).end()
    old = first.response.headers["streamkeeper-answer"]

    async def respond(_):
        assert not await site.answers.stop(site.name, answer=old)
        return events(silent_after("data: 2\n\n"))

    tab = site.ask(respond).has(b"data: 2")
    assert not site.answers.sync_stop(site.name, answer=old)
    with pytest.raises(AnswerError, match="answer must be a string"):
        site.answers.sync_stop(site.name, answer=7)
    assert site.answers.sync_stop(site.name, answer=re.search(r"id: (.*)", tab.raw.decode())[1])
    assert b"streamkeeper stopped" in tab.end().raw
