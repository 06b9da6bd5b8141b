"""Applications without an event loop: Flask, gevent, and processes that fork or exit."""

import os
import subprocess
import sys
import threading

import flask
import pytest
from django.conf import settings
from django.test import RequestFactory

from kit import HERE, until


@pytest.fixture
def ask(answers, name):
    def ask(source, **options):
        app = flask.Flask(name)
        app.post("/")(lambda: answers.sync_keep(flask.request, name, source, **options))
        return app.test_client().post("/")

    return ask


@pytest.fixture
def resume(answers, name):
    app = flask.Flask(name)
    app.get("/")(lambda: answers.sync_resume(flask.request, name))
    return lambda: app.test_client().get("/")


def test_a_flask_answer_continues_without_its_client(answers, name, ask, resume):
    left = threading.Event()

    def model():
        yield "data: one\n\n"
        left.wait(60)
        yield f"data: {flask.request.method}\n\n"

    assert resume().status_code == 204
    ask(
        lambda run: flask.stream_with_context(model()),
        on_end=lambda end: end.sync_save([end.sync_text()]),
    ).close()
    left.set()
    assert b"data: POST" in resume().data
    assert answers.sync_load(name) == ["data: one\n\ndata: POST\n\n"]


def test_a_flask_answer_survives_a_refusal_is_joined_and_stopped(answers, name, ask):
    started, closed = threading.Event(), threading.Event()

    def model(run):
        try:
            yield "data: one\n\n"
            started.set()
            run.sleep(600)
        finally:
            closed.set()

    first = ask(model, key="a")
    assert ask(lambda run: flask.abort(429), on_end=pytest.fail).status_code == 429
    again = ask(pytest.fail, key="a")
    assert (started.wait(60), answers.sync_stop(name), closed.wait(60)) == (True, True, True)
    assert (first.data, b"stopped" in first.data) == (again.data, True)


def test_django_under_wsgi_keeps_and_resumes_lines(answers, name):
    if not settings.configured:
        settings.configure()
    request, kind = RequestFactory().post("/"), "application/x-ndjson"
    for response in (
        answers.sync_keep(request, name, ["1\n"], content_type=kind),
        answers.sync_resume(request, name),
    ):
        assert (response.getvalue(), response["content-type"]) == (b"1\n", kind)


def test_an_exception_of_a_flask_generator_is_an_error_event(ask, caplog):
    assert b": streamkeeper failed" in ask(1 / 0 for _ in "a").data
    until(lambda: "ZeroDivisionError" in caplog.text, "report")


GEVENT = """
from gevent import monkey; monkey.patch_all()
import asyncio, gevent, gevent.event, streamkeeper, sys
inside, all_inside, hubs = [], gevent.event.Event(), []
def job(name):
    with streamkeeper.sync_writer(name, on_end=lambda end: hubs.append(gevent.get_hub())) as answer:
        assert asyncio._get_running_loop() is None  # Django would refuse queries
        inside.append(name)
        all_inside.set() if len(inside) == 3 else all_inside.wait()
        answer.send("word")
        answer.sleep(0.1)
gevent.joinall([gevent.spawn(job, sys.argv[1] + end) for end in ("", "b", "c")], raise_error=True)
assert hubs == [gevent.get_hub()] * 3
"""
FORK = """
import os, streamkeeper, sys
streamkeeper.sync_load(sys.argv[1])
if os.fork():
    assert os.wait()[1] == 0 and streamkeeper.sync_status(sys.argv[1])
else:
    with streamkeeper.sync_writer(sys.argv[1]) as answer:
        answer.send("word")
"""
EXIT = """
import streamkeeper, sys, time, werkzeug
def model():
    time.sleep(0.5)
    yield "data: word\\n\\n"
streamkeeper.sync_keep(werkzeug.Request.from_values(), sys.argv[1], model())
"""


@pytest.mark.parametrize("code", [GEVENT, FORK, EXIT], ids=["gevent", "fork", "exit"])
def test_a_process_finishes_its_answer(server, answers, name, code):
    url = server.url.replace("127.0.0.1", "localhost")
    environment = {**os.environ, "STREAM_URL": url, "PYTHONPATH": str(HERE.parent)}
    subprocess.run([sys.executable, "-c", code, name], env=environment, check=True, timeout=100)
    assert (answers.sync_status(name), b"word" in b"".join(answers.sync_resume_body(name))) == (
        "done",
        True,
    )
