"""What a queue's retry does after its worker was killed, as the guide to jobs describes it."""

import asyncio
import json
import runpy
import subprocess
import sys

import pytest
from werkzeug.test import EnvironBuilder

import streamkeeper
from chat_kit import write_guide
from kit import ROOT
from streamkeeper.chats import Chats, PlainText
from test_chats import post

# Each worker prints a line when its answer has begun, and then hangs.
WORKER = """
import json, sys, time
import streamkeeper

def hang(*_):
    print(flush=True)
    time.sleep(600)

argument = sys.argv[1]
"""
JOB = """
from job import report
streamkeeper.SyncWriter.sleep = hang
report(argument)
"""
KEEP = """
from werkzeug.test import EnvironBuilder
streamkeeper.sync_keep(EnvironBuilder().get_request(), argument, hang, key="k")
"""
CHAT = """
from streamkeeper.chats import Chats, PlainText
Chats(format=PlainText()).sync_write(json.loads(argument), hang)
"""


@pytest.fixture
def kill_during(server, tmp_path, monkeypatch):
    write_guide("answers-python-frameworks.md", tmp_path)
    monkeypatch.setenv("STREAM_URL", server.url)
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "sdk/python"))

    def run(code, argument):
        command = [sys.executable, "-c", WORKER + code, argument]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as worker:
            try:
                assert worker.stdout.readline() == b"\n"
            finally:
                worker.kill()

    return run


@pytest.fixture
def report(kill_during, tmp_path, name):
    """The job of the guide, whose first attempt was killed."""
    kill_during(JOB, name)
    return runpy.run_path(tmp_path / "job.py")["report"]


def text_of(answers, name):
    return b"".join(answers.sync_resume_body(name))


def test_a_retry_writes_the_whole_answer_once(report, answers, name):
    assert report(name) == "done"
    text = text_of(answers, name)
    assert [text.count(b'{"step":%d}' % step) for step in range(3)] == [1, 1, 1]
    # The ids of the events would change if the answer were written again.
    assert (report(name), text_of(answers, name)) == ("done", text)


def test_a_retry_does_not_undo_a_stop(report, answers, name):
    assert answers.sync_stop(name)
    assert (report(name), answers.sync_status(name)) == ("stopped", "stopped")
    assert b'{"step":2}' not in text_of(answers, name)


def test_a_retry_does_not_replace_a_newer_answer_that_is_done(report, answers, name):
    with answers.sync_writer(name) as newer:
        newer.send("newer")
    report(name)
    assert b'data: "newer"' in text_of(answers, name)


def test_keep_with_the_same_key_joins_the_dead_answer_until_that_has_ended(
    kill_during, server, name
):
    kill_during(KEEP, name)
    answers = streamkeeper.Answers(server.url, heartbeat=0.5, dead_after=2)

    def retry():
        request = EnvironBuilder().get_request()
        return answers.sync_keep(request, name, lambda _: ["data: again\n\n"], key="k").get_data()

    joined = retry()
    assert (b"interrupted" in joined, b"again" in joined) == (True, False)
    assert b"again" in retry()


def test_a_chat_does_not_write_a_job_again(kill_during, answers, name):
    chats = Chats(answers, format=PlainText())
    jobs = []
    asyncio.run(chats.handle(post(), name, enqueue=jobs.append))
    kill_during(CHAT, json.dumps(jobs[0]))
    turns = []
    assert (chats.sync_write(jobs[0], turns.append), turns) == (None, [])
