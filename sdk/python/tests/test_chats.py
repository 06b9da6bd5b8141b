"""The parts of chats that only Python has. tests/chats checks their behaviour from outside."""

import asyncio
import copy
import json
import subprocess
import sys
import time

import pytest
from sse_starlette import EventSourceResponse, ServerSentEvent
from starlette.background import BackgroundTask
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import StreamingResponse

import streamkeeper
from gateway import Gateway
from kit import HERE, create_key
from streamkeeper import AnswerError, Answers
from streamkeeper.chats import AiSdk, Chats, PlainText
from streamkeeper.chats._server.cache import Cache, History

SCOPE = {
    "type": "http",
    "method": "POST",
    "path": "/",
    "headers": [(b"content-type", b"application/json")],
}
QUESTION = {"kind": "ask", "tab": "t", "message": {"id": "q", "role": "user", "content": "Hi"}}


def post(**members):
    async def receive():
        return {"type": "http.request", "body": json.dumps({**QUESTION, **members}).encode()}

    return Request(SCOPE, receive)


async def hello(turn):
    turn.messages[0]["content"] = "changed"
    for piece in ("Hello ", "\ud83d", "\ude00"):
        yield piece


@pytest.fixture
def errors():
    return []


@pytest.fixture
def chats(server, errors):
    return Chats(Answers(server.url, auth="", on_error=errors.append), format=PlainText())


@pytest.fixture
def job(chats, name):
    jobs = []
    assert asyncio.run(chats.handle(post(), name, enqueue=jobs.append)).status_code == 202
    return json.loads(json.dumps(jobs[0]))


def contents(chats, name):
    return [message["content"] for message in asyncio.run(chats.load(name))]


def test_a_job_that_one_process_gets_twice_is_written_once(chats, name, job, errors):
    async def main():
        return set(await asyncio.gather(chats.write(job, hello), chats.write(job, hello)))

    assert asyncio.run(main()) == {"done", None}
    assert (contents(chats, name), errors) == (["Hi", "Hello 😀"], [])


def test_turns_repair_an_earlier_message_once_and_give_callbacks_copies_of_it(server, name):
    repaired = []
    prompts = []
    old = {"id": "old", "role": "assistant", "parts": [{"type": "data-x", "data": {"list": [1]}}]}

    class Counting(AiSdk):
        def repair(self, message):
            repaired.append(message["id"])
            return super().repair(message)

    def question(id):
        return {"id": id, "role": "user", "parts": [{"type": "text", "text": "Hi"}]}

    def change(turn):
        prompts.append(copy.deepcopy(turn.messages[0]))
        turn.messages[0]["parts"][0]["data"]["list"].append(2)

    async def answer(turn):
        change(turn)
        yield {"type": "start"}

    async def main():
        ends = asyncio.Queue()
        chats = Chats(Answers(server.url, auth=""), format=Counting(), on_end=ends.put)
        await chats.add(name, [old, question("first")])
        repaired.clear()
        for id in ("q1", "q2", "q3"):
            await chats.handle(post(message=question(id)), name, answer, admit=change)
            await asyncio.wait_for(ends.get(), 30)

    asyncio.run(main())
    assert prompts == [old] * 6
    assert repaired.count("old") == 1


def test_a_callback_receives_no_half_of_a_surrogate_pair(chats, name):
    turns = []
    request = post(message={"id": "q", "role": "user", "content": "Hi \ud83d"})
    asyncio.run(chats.handle(request, name, enqueue=lambda _: None, admit=turns.append))
    assert [turns[0].messages[0]["content"]] == contents(chats, name) == ["Hi \ufffd"]


@pytest.mark.parametrize("cause", ["stop", "shutdown", "cancel"])
def test_a_silent_generator_is_cancelled_and_keeps_its_text(chats, name, job, cause):
    async def main():
        cleaned = asyncio.Event()

        async def answer(turn):
            try:
                yield "one"
                await asyncio.Future()
            finally:
                cleaned.set()

        task = asyncio.create_task(chats.write(job, answer))
        while len(await chats.load(name)) < 2:
            assert not task.done()
        if cause == "stop":
            assert (await chats.stop(name), await task) == (True, "stopped")
        elif cause == "shutdown":
            assert await streamkeeper.shutdown(0) == 1
        else:
            task.cancel()
        await cleaned.wait()
        await asyncio.wait([task])

    asyncio.run(main())
    assert contents(chats, name) == ["Hi", "one"]


@pytest.mark.parametrize("result", [None, "text", iter(["text"])])
def test_a_result_that_is_no_stream_fails_the_answer(chats, job, errors, result):
    assert asyncio.run(chats.write(job, lambda turn: result)) == "failed"
    assert [error.code for error in errors] == ["not_event_stream"]


def test_the_items_of_sse_starlette_are_stored_exactly(chats, name, job, errors):
    async def items():
        yield "It costs"
        yield {"event": "token", "data": " 42"}
        yield ServerSentEvent(comment="waiting")
        yield ServerSentEvent('"a"\r\nb')
        yield b"data:  c\n\n"

    finished = []
    response = EventSourceResponse(items(), background=BackgroundTask(finished.append, True))
    assert asyncio.run(chats.write(job, lambda turn: response)) == "done"
    assert (contents(chats, name)[1], finished, errors) == ('It costs 42"a"\r\nb c', [True], [])


def test_the_answer_and_its_error_name_their_run(answers, name, job):
    def answer(turn):
        seen.append((turn.name, turn.run, turn.reply))
        raise RuntimeError("overloaded")

    def on_error(error, context):
        seen.append((context.name, context.run, context.reply))

    seen = []
    assert asyncio.run(Chats(answers, on_error=on_error).write(job, answer)) == "failed"
    assert (seen[0][:2], seen[1:]) == ((job["name"], job["run"]), seen[:1])


def test_the_cache_drops_its_oldest_histories_at_its_limit():
    cache = Cache(5000)
    for url, size in (("a", 1000), ("b", 1000), ("c", 1000), ("large", 5000)):
        cache.set(url, History(None, None, size, time.monotonic()))
    assert [url for url in ("a", "b", "c", "large") if cache.get(url)] == ["b", "c"]
    cache.set("b", History(None, None, 10, time.monotonic() - 601))
    assert cache.get("b") is None


def test_a_format_that_raises_does_not_block_the_chat(answers, name, job):
    class Faulty(PlainText):
        def draft(self, id, base):
            draft = super().draft(id, base)
            draft.push = lambda event: event["missing"]
            return draft

    chats = Chats(answers, format=Faulty())
    assert (asyncio.run(chats.write(job, hello)), contents(chats, name)) == ("failed", ["Hi"])


@pytest.mark.parametrize("levels", [150, 300])
def test_an_event_that_nests_too_deeply_does_not_block_the_chat(chats, name, job, levels):
    async def answer(turn):
        yield json.loads("[" * levels + "]" * levels)

    assert asyncio.run(chats.write(job, answer))
    assert asyncio.run(chats.remove(name, "q"))


def test_a_first_question_that_the_server_refuses_is_not_listed():
    with streamkeeper.TestServer("--max-body", "64KiB") as server:
        chats = Chats(Answers(server.url, auth=""), format=PlainText())
        request = post(message={**QUESTION["message"], "content": "x" * 70_000})
        assert asyncio.run(chats.handle(request, "ada/chat", hello)).status_code == 413
        assert asyncio.run(chats.list("ada")).chats == []


def test_a_key_without_the_grant_list_is_enough(tmp_path, errors):
    key = create_key(tmp_path / "keys", "--grant", "create,append,close,read,delete:ada/")

    async def main(chats):
        jobs = []
        await chats.handle(post(), "ada/chat", enqueue=jobs.append)
        assert await chats.write(jobs[0], hello) == "done"
        assert [chat.title for chat in (await chats.list("ada")).chats] == ["Hi"]
        assert await chats.remove("ada/chat", "q")
        await chats.delete("ada/chat")
        assert await chats.load("ada/chat") == []
        assert (await chats.list("ada")).chats == []

    with streamkeeper.TestServer("--keys", tmp_path / "keys") as server:
        answers = Answers(server.url, auth=key, on_error=errors.append)
        asyncio.run(main(Chats(answers, format=PlainText())))
    assert errors == []


def test_the_synchronous_methods_work_below_another_base_path():
    with streamkeeper.TestServer("--base-path", "/v1/stream/b") as server:
        chats = Chats(Answers(f"{server.url}/b", auth=""), format=PlainText())
        jobs = []
        asyncio.run(chats.handle(post(), "ada/one", enqueue=jobs.append))
        assert chats.sync_write(jobs[0], hello) == "done"
        assert not chats.sync_stop("ada/one")
        assert chats.sync_add("ada/two", chats.sync_load("ada/one")) == 2
        assert chats.sync_rename("ada/two", "Copy")
        assert chats.sync_touch("ada/two")
        assert chats.sync_remove("ada/two", "q")
        chats.sync_delete("ada/one")
        assert [chat.title for chat in chats.sync_list("ada").chats] == ["Copy"]
        erasure = chats.sync_erase("ada")
        assert (erasure.chats, erasure.not_erased, chats.sync_load("ada/two")) == (1, [], [])


def test_a_listing_that_fails_slowly_is_repeated(server, chats, name, job):
    failures = [503]

    def fail_once(request):
        if "list=true" not in request.path or not failures:
            return None
        time.sleep(0.2)
        return failures.pop()

    with Gateway(server.url, fail_once) as gateway:
        short_timeout = Chats(Answers(gateway.url, auth="", start_timeout=0.1), format=PlainText())
        asyncio.run(short_timeout.delete(name))
    assert (failures, contents(chats, name)) == ([], [])


def test_a_turn_is_answered_even_if_its_request_is_cancelled(chats, name):
    async def main():
        def admit(turn):
            request.cancel()

        request = asyncio.create_task(chats.handle(post(), name, hello, admit=admit))
        await asyncio.wait([request])
        assert (request.cancelled(), await streamkeeper.shutdown(60)) == (True, 0)

    asyncio.run(main())
    assert contents(chats, name) == ["Hi", "Hello 😀"]


def test_a_first_question_wakes_the_tabs_of_its_chat(chats, name, monkeypatch):
    monkeypatch.setattr("streamkeeper.chats._server.new_chats._POLLS_PER_SECOND", 1e-4)

    async def main():
        frames = (
            await chats.handle(Request({**SCOPE, "method": "GET"}), name, hello)
        ).body_iterator
        await frames.__anext__()
        await chats.handle(post(), name, enqueue=lambda job: None)
        async for frame in frames:
            if frame.startswith(b"data:"):
                return frame

    assert b'"ask q"' in asyncio.run(main())


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_tab_gets_json_for_any_event_and_may_leave(chats, name, errors, is_wrapped):
    async def source():
        yield 'data: "a"\n\ndata: b "\n\ndata: NaN\n\n'
        await asyncio.Future()

    async def send(message):
        if message.get("body", b"").startswith(b"data:"):
            events.extend(json.loads(message["body"][5:]).get("events", []))
        if len(events) == 3:
            raise ConnectionError

    async def main():
        await chats.handle(
            post(), name, lambda turn: StreamingResponse(source(), media_type="text/event-stream")
        )
        response = await chats.handle(Request({**SCOPE, "method": "GET"}), name, hello)
        if is_wrapped:
            response.body_iterator = (
                piece.replace(b'"a"', b'"A"') async for piece in response.body_iterator
            )
        with pytest.raises(ConnectionError):
            await response.stream_response(send)
        await chats.stop(name)
        await streamkeeper.shutdown(60)

    events = []
    asyncio.run(main())
    assert (events, errors) == (["A" if is_wrapped else "a", 'b "', "NaN"], [])


def test_refused_turns_store_nothing(chats, name):
    def admit(turn):
        raise HTTPException(429)

    with pytest.raises(HTTPException):
        asyncio.run(chats.handle(post(), name, hello, admit=admit))
    with pytest.raises(AnswerError, match="admit must return"):
        asyncio.run(chats.handle(post(), name, hello, admit=lambda turn: False))
    for members in ({"body": {"a": float("nan")}}, {"kind": []}, {"tab": "t\n"}):
        assert asyncio.run(chats.handle(post(**members), name, hello)).status_code == 400
    assert contents(chats, name) == []


@pytest.mark.parametrize(
    "options",
    [
        {"answers": "url"},
        {"format": "text"},
        {"format": PlainText},
        {"max_body": 0},
        {"follow_for": 0},
        {"queue_timeout": "1"},
    ],
)
def test_a_bad_option_is_named(options):
    with pytest.raises(AnswerError, match=next(iter(options))):
        Chats(**options)


def test_django_asks_and_follows(server, name):
    # Django's settings are global, so it gets a process.
    subprocess.run(
        [sys.executable, "-m", "tests.apps.django_chat", server.url, name],
        cwd=HERE.parent,
        check=True,
    )
