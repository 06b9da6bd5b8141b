"""A faulty network between the package and its server."""

import asyncio
import gc
import random
import re
import shutil
import ssl
import weakref

import pytest
import trustme

import streamkeeper
from gateway import Gateway
from kit import LONG, SEED, fetch, until
from streamkeeper import AnswerError, Answers


@pytest.mark.parametrize(
    "way",
    [{}, {"hides": ["stream-batch-name"]}, {"live": "lines"}],
    ids=["shared", "single", "live"],
)
def test_answers_are_exact_through_a_faulty_proxy_with_client_certificates(
    server, name, way, eager_live_batches
):
    authority, chance, errors, ends = trustme.CA(), random.Random(SEED), [], []
    front, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    front.verify_mode = ssl.CERT_REQUIRED
    for context in (front, client):
        authority.issue_cert("127.0.0.1").configure_cert(context)
        authority.configure_trust(context)
    count = 1000 if LONG else 40

    def fault(request):
        if request.is_line:
            cuts = ["reset", "half line", "half answer", "lost", "late"]
            return chance.choice(cuts) if chance.random() < 0.25 else None
        faults = [
            "reset",
            "garbage",
            "lost",
            "late",
            502,
            503,
            *([] if request.is_batch else [200]),
        ]
        if request.method == "POST" and not request.is_batch:
            faults += [404, 409]
        if "&again" not in request.path:
            faults.append(
                (307, {"location": request.path + ("&again" if "?" in request.path else "?&again")})
            )
        return chance.choice(faults) if chance.random() < 0.25 else None

    async def read(body):
        return re.findall(rb"data: (.*)", b"".join([piece async for piece in body]))

    async def job(url, name):
        options = {"tls": client, "on_error": errors.append, "start_timeout": 60}
        local, remote = (
            Answers(url, **options),
            Answers(url, headers={"x-worker": "other"}, **options),
        )
        async with local.writer(name, on_end=lambda end: ends.append(end.reason)) as answer:
            readers = [
                asyncio.create_task(read(await answers.resume_body(name)))
                for answers in (local, remote)
            ]
            for number in range(count):
                await answer.write(f"data: {name} {number}\n\n")
                await asyncio.sleep(0.02)
        assert (
            await asyncio.gather(*readers) == [[f"{name} {n}".encode() for n in range(count)]] * 2
        )

    async def main(url):
        await asyncio.gather(*(job(url, f"{name}{n}") for n in range(6)))

    with Gateway(server.url, fault, tls=front, **way) as gateway:
        asyncio.run(main(gateway.url))
    assert (errors, ends) == ([], ["done"] * 6)
    assert any(request.is_line for request in gateway.requests) == ("live" in way)


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ((301, {"location": "/moved"}), "redirect to '/moved'"),
        ((301, {"location": "/moved?token=secret"}), "redirect to '/moved'"),
        (200, "not from a stream server"),
        (204, "not from a stream server"),
        (404, "404"),
    ],
)
def test_only_the_acknowledgement_of_the_server_counts_as_stored(
    server, answers, name, fault, cause
):
    with (
        Gateway(server.url, lambda request: fault if b"word" in request.body else None) as gateway,
        pytest.raises(AnswerError, match=cause),
        Answers(gateway.url, retry_timeout=0.1).sync_writer(name) as answer,
    ):
        answer.send("word")
    assert (answer.stopped, answers.sync_status(name)) == (False, "failed")


def test_an_unexpected_exception_of_an_append_fails_the_job(answers, name, monkeypatch):
    with pytest.raises(AnswerError, match="ZeroDivisionError"), answers.sync_writer(name) as answer:
        monkeypatch.setattr("streamkeeper._client.connections.pool", lambda *_: 1 / 0)
        answer.send("word")


def test_retry_after_is_honoured(server, name):
    faults = [(429, {"retry-after": "1"})]
    with Gateway(server.url, lambda request: faults.pop() if faults else None) as gateway:
        assert Answers(gateway.url).sync_load(name) == []
    assert gateway.requests[1].at - gateway.requests[0].at > 0.9


def test_a_proxy_of_the_environment_is_used_on_request(server, name, monkeypatch):
    with Gateway(server.url) as gateway:
        monkeypatch.setenv("http_proxy", gateway.url.removesuffix("/v1/stream"))
        for trust_env, no_proxy, count in [(False, "", 0), (True, "127.0.0.1", 0), (True, "", 1)]:
            monkeypatch.setenv("no_proxy", no_proxy)
            assert asyncio.run(Answers(server.url, trust_env=trust_env).load(name)) == []
            assert len(gateway.requests) == count


def test_an_answer_that_began_without_an_incarnation_is_saved(server, answers, name):
    with (
        Gateway(server.url, hides=["stream-incarnation", "stream-batch-name"]) as gateway,
        Answers(gateway.url).sync_writer(name) as answer,
    ):
        gateway.hides = ()
        answer.save(["question"])
    assert answers.sync_load(name) == ["question"]


def test_a_reader_gets_heartbeats_in_an_outage_and_an_error_after_a_restore(tmp_path):
    errors = []
    with streamkeeper.TestServer() as server:
        answers, data = (
            Answers(server.url, heartbeat=0.1, on_error=errors.append),
            server._folder / "data",
        )
        with pytest.raises(AnswerError, match="409"), answers.sync_writer("chat") as answer:
            body = answers.sync_resume_body("chat")
            server.kill()
            shutil.copytree(data, tmp_path / "backup")
            assert all(next(body).startswith(b":") for _ in range(8))
            server.start()
            for word in ("lost", "too"):
                answer.send("x" * 999 + word)
                until(lambda word=word: word.encode() in next(body), "event")
            server.kill()
            shutil.rmtree(data)
            shutil.move(tmp_path / "backup", data)
            server.start()
            answer.sleep(60)
        assert (answer.stopped, b": streamkeeper failed" in fetch(answers.url("chat"))[2]) == (
            False,
            True,
        )
        assert b": streamkeeper failed" in b"".join(body)


def test_an_answer_that_a_restore_shortens_during_its_hook_does_not_end_as_done(tmp_path):
    def restore(end):
        server.kill()
        shutil.rmtree(data)
        shutil.move(tmp_path / "backup", data)
        server.start()

    with streamkeeper.TestServer() as server:
        data = server._folder / "data"
        answers = Answers(server.url, on_end=restore, end_timeout=120)
        with pytest.raises(AnswerError, match="409"), answers.sync_writer("chat") as answer:
            server.kill()
            shutil.copytree(data, tmp_path / "backup")
            server.start()
            answer.send("lost")
        assert answers.sync_status("chat") == "failed"


def test_a_call_can_be_cancelled_at_each_step_of_its_connection_and_leaves_no_socket(answers, name):
    async def cancel_after(turns):
        call = asyncio.create_task(answers.load(name))
        for _ in range(turns):
            await asyncio.sleep(0)
        was_running = call.cancel()
        await asyncio.wait([call])
        assert call.cancelled() == was_running

    for turns in range(25):
        asyncio.run(cancel_after(turns))
    gc.collect()


def test_a_tls_context_is_released_with_its_connections(server, name, monkeypatch):
    monkeypatch.setattr("streamkeeper._client.connections._IDLE_SECONDS", 0.01)

    async def job():
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        assert await Answers(server.url, tls=context).resume_body(name) is None
        reference = weakref.ref(context)
        del context
        for _ in range(500):
            await asyncio.sleep(0.02)
            gc.collect()
            if reference() is None:
                break
        assert reference() is None

    asyncio.run(job())
