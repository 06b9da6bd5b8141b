"""Django with its ORM, its REST framework and Celery. sdk/suite repeats this with PostgreSQL."""

import json
import re

import pytest

from chat_kit import ChatClient, write_guide
from kit import Application, Tab, fetch, new_tag, until

CSRF = "x" * 32


@pytest.fixture(scope="module")
def django(server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("django")
    write_guide("chats-django.md", folder)
    with Application("django_site", server.url, GUIDE=folder) as worker:
        cookies = fetch(f"{worker.url}/login")[1].get_all("set-cookie")
        session = re.search(r"sessionid=\w+", str(cookies))[0]
        worker.login = {"cookie": f"{session}; csrftoken={CSRF}", "x-csrftoken": CSRF}
        yield worker


def state(django):
    return json.loads(fetch(f"{django.url}/state")[2])


def until_held(django, count):
    until(lambda: state(django)["held"] == count, lambda: f"{count} held in {state(django)}")


def begin(chat, text):
    return chat.post(kind="ask", message={"id": new_tag(), "role": "user", "content": text})


@pytest.mark.parametrize(
    ("route", "text"), [("api/chats", "You are in 0 groups."), ("rest", "Written by a job.")]
)
def test_a_view_of_the_guide_answers_and_its_tabs_hold_no_connection(django, route, text):
    chat = ChatClient(f"{django.url}/{route}", django.login)
    assert fetch(chat.url)[0] in (401, 403)
    before = state(django)["opened"]
    tabs = [Tab(chat.url, None, django.login) for _ in range(3)]
    assert chat.ask("Hi")["messages"][-1]["parts"][-1]["text"] == text
    until_held(django, 0)
    assert state(django)["opened"] > before + len(tabs)
    for tab in tabs:
        assert tab.thread.is_alive()
        tab.leave()


def test_keep_and_resume_take_a_request_of_the_rest_framework(django, name):
    url = f"{django.url}/kept-in-rest/{name}"
    assert Tab(url, {}, django.login).end().data == ["1"]
    assert Tab(url, None, django.login).end().data == ["1"]
    until_held(django, 0)


@pytest.mark.parametrize("ending", ["done", "failed", "stopped"])
def test_a_run_closes_its_connection_at_every_ending(django, ending):
    chat = ChatClient(f"{django.url}/scripted")
    turn = begin(chat, ending)
    if ending == "stopped":
        until_held(django, 1)
        chat.post(kind="stop", id=turn["reply"])
    assert chat.ended(turn["run"])["how"] == ending
    until_held(django, 0)


def test_a_slow_query_does_not_delay_another_answer(django):
    slow = ChatClient(f"{django.url}/scripted")
    quick = ChatClient(f"{django.url}/scripted")
    blocked = begin(slow, "blocks")
    until_held(django, 1)
    assert quick.ended(begin(quick, "done")["run"])["how"] == "done"
    assert "end" not in slow.last
    fetch(f"{django.url}/unblock")
    assert slow.ended(blocked["run"])["how"] == "done"


@pytest.mark.parametrize("hook", ["async", "blocking"])
def test_resumed_readers_and_hooks_leave_no_connection(django, answers, name, hook):
    url = f"{django.url}/kept/{name}"
    before = state(django)["hooks"]
    tabs = [Tab(f"{url}?{hook}", {}, django.login), Tab(url, None, django.login)]
    until(lambda: all(tab.data for tab in tabs), "first event")
    # The request that writes the answer may still use its connection.
    until_held(django, 1)
    answers.sync_stop(name)
    assert [tab.end().data[0] for tab in tabs] == ["1", "1"]
    until_held(django, 0)
    assert state(django)["hooks"] == [*before, "stopped"]
