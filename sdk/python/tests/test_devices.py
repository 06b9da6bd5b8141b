"""The routes' side of a chat on several devices: `update`, and the checks of `watch`."""

import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from werkzeug.test import EnvironBuilder

import streamkeeper
from kit import fetch, until
from site_kit import events, silent_after, wait_for
from streamkeeper import AnswerError, Answers
from streamkeeper._answers.fingerprint import HISTORY_HEADER, fingerprint

HEADER = "streamkeeper-answer"


def check(site):
    response = site.resume(headers={HEADER: "which"}).end().response
    assert (response.status, response.headers["cache-control"]) == (204, "no-store")
    return response.headers[HEADER]


def test_a_check_names_the_answer_and_its_state(site):
    assert check(site) == "none ended"
    tab = site.ask(events(silent_after("data: a\n\n")), {HEADER: "new"}).has(b"data: a")
    id = tab.response.headers[HEADER].partition(":")[0]
    assert check(site) == f"{id} running"
    site.stop()
    assert check(site) == f"{id} ended"
    request = EnvironBuilder(headers={HEADER: "which"}).get_request()
    assert site.answers.sync_resume(request, site.name).headers[HEADER] == f"{id} ended"


def test_checks_do_not_keep_an_answer_from_expiring(site):
    url = site.answers.url(site.name)
    headers = {"content-type": "text/event-stream", "stream-ttl": "1"}
    httpx.put(url, headers=headers, timeout=60, trust_env=False).raise_for_status()
    until(lambda: check(site) == "none ended", "expiry")
    assert fetch(url)[0] == 404


def test_an_update_keeps_what_another_request_has_written_meanwhile(server, name):
    answers = Answers(server.url)

    def add(stored):
        if stored == ["a"]:
            record = {"from": 1, "messages": ["b"]}
            httpx.post(f"{answers.url(name)}/history", json=record, timeout=60, trust_env=False)
        stored.append("c")
        return stored

    with answers.sync_writer(name) as answer:
        answer.save(["a"])
        assert answer.update(add) == ["a", "b", "c"]
    assert answers.sync_load(name) == ["a", "b", "c"]


@pytest.mark.parametrize("others", [[], ["other"]])
def test_an_update_is_applied_once_after_a_lost_response(others, name):
    with streamkeeper.TestServer(faults=True) as server:
        answers = Answers(server.url)

        def add(stored):
            if stored == ["a"]:
                if others:
                    record = {"from": 1, "messages": others}
                    url = f"{answers.url(name)}/history"
                    httpx.post(url, json=record, timeout=60, trust_env=False)
                server.drop_response()
            return [*stored, "b"]

        with answers.sync_writer(name) as answer:
            answer.save(["a"])
            assert answer.update(add) == ["a", *others, "b"]
        assert answers.sync_load(name) == ["a", *others, "b"]


def test_an_update_stores_nothing_if_it_declines_is_wrong_or_is_replaced(server, name):
    answers = Answers(server.url)
    with answers.sync_writer(name) as answer:
        assert (answer.update(lambda _: ["a"]), answer.update(lambda _: None)) == (["a"], None)
        for change in ([], lambda _: "text"):
            with pytest.raises(AnswerError, match="update takes a function"):
                answer.update(change)
    with answers.sync_writer(name):
        assert (answer.update(lambda _: []), answers.sync_load(name)) == (None, ["a"])


@pytest.mark.parametrize("has_previous_answer", [False, True])
def test_a_question_has_no_checksum_if_an_older_one_may_store_later(site, has_previous_answer):
    def done():
        return events(iter(["data: [DONE]\n\n"]))

    async def store(run, id):
        await run.update(lambda stored: [*stored, {"id": id}])
        return done()

    older_runs = []
    may_respond = threading.Event()

    async def older(run):
        older_runs.append(run)
        await wait_for(may_respond)
        return done()

    async def newer(run):
        await store(run, "newer")
        return await store(older_runs[0], "older")

    def checksum(handler):
        return site.ask(handler, {HEADER: "new"}).end().response.headers[HISTORY_HEADER]

    if has_previous_answer:
        site.ask(done()).end()
    with ThreadPoolExecutor() as pool:
        asked = pool.submit(site.ask, older)
        until(lambda: older_runs, "older question")
        contested = checksum(newer)
        may_respond.set()
        asked.result().end()
    assert contested is None
    history = [{"id": "newer"}, {"id": "older"}, {"id": "next"}]
    assert checksum(lambda run: store(run, "next")) == fingerprint(history)
