"""The hook at the end, stops of all kinds of generator, and the shutdown."""

import asyncio
import contextvars
import gc
import threading
import time

import pytest
from fastapi import Depends, Request
from fastapi.sse import EventSourceResponse

import streamkeeper
from kit import fetch, until
from site_kit import RawTab, Site, events, silent_after, wait_for
from streamkeeper._answers.events import CONTENT_TYPE, last_event

WORD = "data: word\n\n"


async def failing():
    yield WORD
    raise ValueError("the model has failed")


@pytest.mark.parametrize("reason", ["done", "failed", "stopped", "replaced", "interrupted"])
def test_the_hook_runs_once_with_the_reason_before_readers_see_the_end(site, reason):
    seen = []

    async def on_end(end):
        await end.save([end.reason])
        seen.append(
            (
                end.name,
                end.reason,
                await end.text(),
                fetch(site.answers.url(end.name))[1]["stream-closed"],
            )
        )

    source = [WORD] if reason == "done" else failing() if reason == "failed" else silent_after(WORD)
    tab = site.ask(events(source), on_end=on_end).has(b"word")
    if reason == "stopped":
        assert site.stop()
    if reason == "replaced":
        site.ask(events([])).end()
    if reason == "interrupted":
        assert streamkeeper.sync_shutdown(0) == 1
    assert (f": streamkeeper {reason}".encode() in tab.end().raw) == (reason != "done")
    assert (b"note" in tab.raw, b"ending" in tab.raw) == (False, False)
    assert seen == [(site.name, reason, WORD, None)]
    assert site.answers.sync_load(site.name) == ([] if reason == "replaced" else [reason])


@pytest.mark.parametrize("ending", ["interrupted", "stopped"])
def test_an_interruption_during_the_hook_is_reported_but_a_stop_is_not(site, ending):
    def on_end(end):
        headers = {"content-type": CONTENT_TYPE, "stream-closed": "true"}
        fetch(site.answers.url(end.name), "POST", headers, last_event(ending, None))

    tab = site.ask(events([WORD]), on_end=on_end).end()
    assert f": streamkeeper {ending}".encode() in tab.raw
    assert streamkeeper.sync_shutdown(30) == 0
    if ending == "interrupted":
        assert "a reader has ended the answer" in str(site.errors.pop())
    assert site.errors == []


def test_each_hook_sees_the_context_of_its_own_answer(answers, name):
    user, seen = contextvars.ContextVar("user"), {}

    async def job(name):
        user.set(name)
        async with answers.writer(name, on_end=lambda end: seen.update({end.name: user.get()})):
            await answers.stop(name)

    async def main():
        await asyncio.gather(*(job(f"{name}{n}") for n in range(4)))

    asyncio.run(main())
    assert seen == {f"{name}{n}": f"{name}{n}" for n in range(4)}


@pytest.mark.parametrize(
    ("hook", "cause"), [(lambda end: 1 / 0, "zero"), (lambda end: asyncio.sleep(99), "end_timeout")]
)
def test_a_hook_that_fails_or_is_late_is_reported_and_the_ending_stays(site, hook, cause):
    site.configure(on_end=hook, end_timeout=0.2)
    site.ask(events([WORD])).end()
    until(lambda: cause in str(site.errors), "report")
    assert site.answers.sync_status(site.name) == "done"


def test_a_stop_ends_an_answer_with_a_hook_whose_writer_is_dead(answers, name):
    note = b': streamkeeper note {"writer":"gone","hook":0.1}\n\n'
    fetch(answers.url(name), "PUT", {"content-type": "text/event-stream"}, note)
    assert (answers.sync_stop(name), answers.sync_status(name)) == (True, "stopped")


@pytest.mark.parametrize("is_async", [False, True])
def test_an_answer_ends_if_on_error_raises(site, caplog, is_async):
    async def on_error(error):
        return error.code

    site.configure(on_error=on_error if is_async else lambda error: error.code)
    assert b": streamkeeper failed" in site.ask(events(failing())).end().raw
    until(
        lambda: "the model has failed" in caplog.text and "on_error has failed" in caplog.text,
        "log",
    )


@pytest.mark.parametrize("kind", ["def", "blocking", "endpoint", "stubborn"])
def test_a_stop_closes_a_generator_without_a_garbage_collection(site, request, kind):
    made, closed = [], threading.Event()

    def model():
        try:
            while True:
                made.append(WORD)
                yield WORD
                time.sleep(0.05)
        finally:
            closed.set()

    async def blocking():
        for word in model():
            yield word

    async def stubborn():
        for word in model():
            yield word
            try:
                await asyncio.sleep(0.01)
            except asyncio.CancelledError:
                continue

    async def kept(request: Request):
        await site.answers.keep(request, site.name)

    gc.disable()
    request.addfinalizer(gc.enable)
    if kind == "endpoint":
        site.app.post("/", response_class=EventSourceResponse, dependencies=[Depends(kept)])(model)
        tab = RawTab(f"{site.url}/", {})
    else:
        tab = site.ask(events({"def": model, "blocking": blocking, "stubborn": stubborn}[kind]()))
    tab.has(b"word")
    site.stop()
    before = len(made)
    assert (closed.wait(60), len(made) - before < 80) == (True, True)
    assert (b"stopped" in tab.end().raw, site.errors) == (True, [])


def test_the_cleanup_of_a_stopped_generator_may_take_its_time(site):
    saved = threading.Event()

    async def model():
        try:
            yield WORD
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(0.8)
            saved.set()

    site.ask(events(model())).has(b"word")
    site.stop()
    assert saved.wait(60)


@pytest.mark.parametrize("finishes", [True, False])
def test_a_request_that_its_server_cancels_continues_and_the_lifespan_waits_for_it(
    server, finishes
):
    cancelled, draining = threading.Event(), threading.Event()

    def wrap(app):
        async def without_lifespan(scope, receive, send):
            assert scope["type"] == "http"
            await app(scope, receive, send)

        inner = streamkeeper.ResumableMiddleware(
            without_lifespan, detach=True, shutdown_timeout=60 if finishes else 0
        )

        async def cancelling(scope, receive, send):
            async def listen():
                message = await receive()
                if message["type"] == "http.disconnect":
                    task.cancel()
                if message["type"] == "lifespan.shutdown":
                    draining.set()
                return message

            task = asyncio.create_task(inner(scope, listen, send))
            await asyncio.wait([task])
            cancelled.set()

        return cancelling

    async def model():
        yield WORD
        await wait_for(draining)
        await asyncio.sleep(0.2 if finishes else 600)

    with Site(server.url, wrap) as site:
        site.ask(events(model())).has(b"word").leave()
        assert cancelled.wait(60)
    assert site.answers.sync_status(site.name) == ("done" if finishes else "interrupted")


def test_the_deadline_of_uvicorn_stores_an_ending(server):
    with Site(server.url) as site:
        tab = site.ask(events(silent_after(WORD))).has(b"word")
    assert site.answers.sync_status(site.name) == "interrupted"
    tab.leave()


def test_a_job_that_a_shutdown_interrupts_gets_an_error(answers, name):
    with (
        pytest.raises(streamkeeper.AnswerError, match="shutdown"),
        answers.sync_writer(name) as answer,
    ):
        assert asyncio.run(streamkeeper.shutdown(0)) == 1
        answer.sleep(60)
    assert (answers.sync_status(name), streamkeeper.sync_shutdown()) == ("interrupted", 0)


def test_a_reader_waits_for_a_hook_that_takes_longer_than_dead_after(site):
    url, headers = site.answers.url(site.name), {"content-type": "text/event-stream"}
    fetch(
        url,
        "PUT",
        headers,
        b': streamkeeper note {"writer":"w","hook":600}\n\n: streamkeeper ending stopped\n\n',
    )
    site.configure(heartbeat=0.05, dead_after=0.2, end_timeout=0.1)
    tab = site.resume().has(b": heartbeat\n" * 15)
    fetch(url, "POST", {**headers, "stream-closed": "true"}, WORD.encode())
    assert b"data: word" in tab.end().raw


def test_a_question_that_waits_at_a_shutdown_is_interrupted_and_keeps_its_save(site):
    async def pending(run):
        await run.save(["new"])
        await asyncio.to_thread(streamkeeper.sync_shutdown, 0)
        await asyncio.sleep(600)

    site.configure(on_end=lambda end: None, end_timeout=60)
    site.ask(events(silent_after(WORD)), on_end=lambda end: end.sync_save(["old"])).has(b"word")
    for tab in (site.ask(pending), site.resume()):
        assert (b"streamkeeper interrupted" in tab.end().raw, b"word" in tab.raw) == (True, False)
    assert site.answers.sync_load(site.name) == ["new"]
