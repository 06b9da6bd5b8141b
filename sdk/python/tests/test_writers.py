"""Writers for jobs outside a request, the history, and reading from an event on."""

import asyncio
import json
import math
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import streamkeeper
from kit import FAILED, Tab, create_key, fetch, new_tag, until, user
from streamkeeper import AnswerError, Answers
from streamkeeper._answers.recorder import Recorder

OPENING = b": streamkeeper\n\n"


async def read(answers, name, last_id=None):
    body = await answers.resume_body(name, last_id)
    return body and b"".join([piece async for piece in body])


def test_both_writers_store_the_same(answers):
    names = [new_tag(), new_tag()]

    async def job():
        async with answers.writer(names[0]) as answer:
            await answer.send({"delta": "Grüße"})
            await answer.write("data: un")
            await answer.write(b"finished")

    asyncio.run(job())
    with answers.sync_writer(names[1]) as answer:
        answer.send({"delta": "Grüße"})
        answer.write("data: unfinished\r\n")
    for name in names:
        _, headers, stored = fetch(answers.url(name))
        assert stored == OPENING + b'data: {"delta":"Gr\\u00fc\\u00dfe"}\n\ndata: unfinished\n\n'
        assert headers["stream-closed"] == "true"


def test_nan_and_halves_of_characters_do_not_fail_an_answer(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        answer.send({"mean": [math.nan, -math.inf, 0.5], "text": "NaN"})
        answer.write("data: \ud83d\ude00 \ud83d\n\n")
        answer.save(["\ud83d\ude00 \ud83d"])
    text = "\U0001f600 \ufffd"
    events = f'data: {{"mean":[null,null,0.5],"text":"NaN"}}\n\ndata: {text}\n\n'
    assert fetch(answers.url(name))[2] == OPENING + events.encode()
    assert asyncio.run(answers.load(name)) == [text]


def test_the_functions_use_the_environment(server, monkeypatch):
    monkeypatch.setenv("STREAM_URL", server.url + "/")
    name = ["a b", "ü?#%2F", new_tag()]

    async def main():
        async with streamkeeper.writer(name) as answer:
            await answer.save(["hello"])
            await streamkeeper.stop(name)
            await asyncio.Event().wait()
        return (
            answer.stopped,
            await streamkeeper.load(name),
            b"stopped" in await read(streamkeeper, name),
        )

    assert asyncio.run(main()) == (True, ["hello"], True)
    assert fetch(f"{server.url}/a%20b/%C3%BC%3F%23%252F/{name[2]}")[0] == 200


def test_a_stop_leaves_the_block_of_a_synchronous_writer(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        assert asyncio.run(answers.stop(name))
        answer.sleep(500)
        pytest.fail("the job continues")
    answer.save(["after the block"])
    assert (answer.stopped, asyncio.run(answers.stop(name))) == (True, False)
    assert asyncio.run(answers.load(name)) == ["after the block"]
    assert "streamkeeper" not in [thread.name for thread in threading.enumerate()]


def test_a_synchronous_job_that_blocks_is_not_taken_for_dead(server):
    answers, name = Answers(server.url, heartbeat=0.05), new_tag()
    with answers.sync_writer(name):
        until(lambda: fetch(answers.url(name))[2].count(b": heartbeat\n\n") > 2, "heartbeats")


def test_an_exception_of_a_job_is_raised_and_ends_the_answer(answers):
    name = new_tag()
    with pytest.raises(ZeroDivisionError), answers.sync_writer(name) as answer:
        answer.write("data: whole\n\ndata: half")
        answer.send(1 / 0)
    stored = fetch(answers.url(name))[2]
    assert stored.startswith(OPENING + b"data: whole\n\n: streamkeeper failed\n")


def test_a_cancellation_from_outside_passes_the_writer(answers):
    name = new_tag()

    async def job(started):
        async with answers.writer(name):
            started.set()
            await asyncio.Event().wait()

    async def main():
        started = asyncio.Event()
        task = asyncio.create_task(job(started))
        await started.wait()
        task.cancel()
        await asyncio.wait([task])
        return task.cancelled()

    assert asyncio.run(main())
    assert b": streamkeeper interrupted\n" in fetch(answers.url(name))[2]


def test_a_writer_never_touches_a_later_stream_of_its_name(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        fetch(answers.url(name), "DELETE")
        fetch(answers.url(name), "PUT", {"Content-Type": "text/event-stream"})
        answer.send("old")
    answer.save(["old"])
    _, headers, stored = fetch(answers.url(name))
    assert (answer.stopped, stored, headers["stream-closed"]) == (True, b"", None)
    assert asyncio.run(answers.load(name)) == []


def test_of_concurrent_answers_one_stays_and_is_pure(answers):
    name = new_tag()

    async def job(number):
        async with answers.writer(name) as answer:
            for _ in range(10):
                await answer.send(number)
                await asyncio.sleep(0.02)

    async def main():
        return await asyncio.gather(*map(job, range(5)), return_exceptions=True)

    assert {error.code for error in asyncio.run(main()) if error} <= {"replaced"}
    assert fetch(answers.url(name))[2] in [
        OPENING + f"data: {number}\n\n".encode() * 10 for number in range(5)
    ]


def test_a_deleted_answer_ends_its_readers(answers):
    name = new_tag()

    async def main():
        fetch(answers.url(name), "PUT", {"Content-Type": "text/event-stream"})
        body = await answers.resume_body(name)
        fetch(answers.url(name), "DELETE")
        return b"".join([piece async for piece in body])

    assert asyncio.run(main()).startswith(b": streamkeeper lost\nevent: error\n")


def test_a_server_that_stays_away_ends_the_job_and_its_readers():
    errors = []

    async def main(server):
        answers = Answers(server.url, retry_timeout=0.3, start_timeout=0.3, on_error=errors.append)
        with pytest.raises(AnswerError) as raised:
            async with answers.writer("chat") as answer:
                body = await answers.resume_body("chat")
                server.kill()
                await answer.send("lost")
                await asyncio.Event().wait()
        return raised.value, answer.stopped, b"".join([piece async for piece in body])

    with streamkeeper.TestServer() as server:
        error, stopped, received = asyncio.run(main(server))
    assert (error.code, stopped, [error.code for error in errors]) == (
        "unavailable",
        False,
        ["unavailable"],
    )
    assert b": streamkeeper unavailable\n" in received
    copy = pickle.loads(pickle.dumps(error))
    assert (copy.code, str(copy)) == (error.code, str(error))


def test_an_append_that_is_refused_ends_the_job():
    with streamkeeper.TestServer("--max-body", "1KiB") as server:
        answers = Answers(server.url)
        with pytest.raises(AnswerError) as raised, answers.sync_writer("chat") as answer:
            answer.send("x" * 2000)
            answer.sleep(500)
        assert (raised.value.code, raised.value.status) == ("refused", 413)
        assert FAILED.encode() in fetch(answers.url("chat"))[2]


def test_other_streams_are_neither_replaced_nor_served_nor_closed(answers):
    name = new_tag()
    for url in (answers.url(name), answers.url([name, "history"])):
        fetch(url, "PUT", {"Content-Type": "application/json"}, b'{"order":1}')
    operations = [
        answers.writer(name).__aenter__(),
        answers.resume_body(name),
        answers.stop(name),
        answers.load(name),
    ]
    for operation, code in zip(
        operations,
        ["not_event_stream", "not_event_stream", "not_event_stream", "refused"],
        strict=True,
    ):
        with pytest.raises(AnswerError) as raised:
            asyncio.run(operation)
        assert raised.value.code == code
    _, headers, stored = fetch(answers.url(name))
    assert (stored, headers["stream-closed"]) == (b'[{"order":1}]', None)


def test_a_wrong_url_is_not_taken_for_a_missing_answer(server):
    with pytest.raises(AnswerError, match="404"):
        asyncio.run(Answers(server.url.replace("/v1/stream", "/wrong")).resume_body("chat"))


def test_the_history_stores_each_message_once_and_can_shrink(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        for messages in ([1], [1], [1, 2], [1, 2, 3], [1], [1, {"a": (4,)}]):
            answer.save(messages)
            assert asyncio.run(answers.load(name)) == json.loads(json.dumps(messages))
        with ThreadPoolExecutor() as pool:
            list(pool.map(answer.save, [[1, number, number] for number in range(6)]))
    records = json.loads(fetch(answers.url([name, "history"]))[2])
    assert [(record["from"], record["messages"]) for record in records[:4]] == [
        (0, [1]),
        (1, [2]),
        (2, [3]),
        (1, []),
    ]
    assert asyncio.run(answers.load(name)) in [[1, number, number] for number in range(6)]


def test_the_history_takes_json_values_and_nothing_else(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        answer.save([{"done": 1}])
        answer.save([{"done": True}, "cut \ud83c"])
        for wrong in ("text", {"role": "user"}, None, [object()], [float("nan")]):
            with pytest.raises(AnswerError, match="save takes"):
                answer.save(wrong)
    assert json.dumps(asyncio.run(answers.load(name))) == json.dumps([{"done": True}, "cut \ufffd"])


def test_a_save_that_has_begun_survives_a_cancellation(answers):
    async def main(name):
        async with answers.writer(name) as answer:
            saving = asyncio.create_task(answer.save(["question"]))
            await asyncio.sleep(0)
            saving.cancel()
            await asyncio.to_thread(
                until, lambda: b"question" in fetch(answers.url([name, "history"]))[2], "save"
            )
        return await answers.load(name)

    assert asyncio.run(main(new_tag())) == ["question"]


def test_an_answer_that_is_replaced_before_its_first_append_is_stopped(answers, monkeypatch):
    name, start = new_tag(), Recorder.begin

    async def start_late(recorder, incarnation, **options):
        monkeypatch.undo()
        async with answers.writer(name) as newer:
            await newer.send("newer")
        return await start(recorder, incarnation)

    monkeypatch.setattr(Recorder, "begin", start_late)
    with answers.sync_writer(name) as older:
        older.send("older")
    assert (older.stopped, fetch(answers.url(name))[2]) == (True, OPENING + b'data: "newer"\n\n')


def test_reading_continues_after_an_id_of_the_application_on_any_page(answers):
    name = new_tag()
    with answers.sync_writer(name) as answer:
        answer.write("".join(f"id: e{number}\ndata: {'x' * 300_000}\n\n" for number in range(12)))
    for last_id, count in [("e0", 11), ("e2", 9), ("e10", 1), ("unknown", 12)]:
        assert asyncio.run(read(answers, name, last_id)).count(b"id: e") == count
    assert asyncio.run(read(answers, name, "e11")) is None


def test_starting_after_counts_as_openai_does(answers, first):
    chat = new_tag()
    with answers.sync_writer(["users", user("ann"), chat]) as answer:
        for number in range(4):
            answer.send({"type": "response.output_text.delta", "sequence_number": number})
    tab = Tab(
        f"{first.url}/api/chat/{chat}/stream?starting_after=1", None, {"Cookie": "session=ann"}
    ).end()
    assert [event["sequence_number"] for event in tab.events] == [2, 3]


def test_a_signed_url_reads_one_answer_until_it_expires(tmp_path):
    key = create_key(
        tmp_path / "keys.json", "--grant", "read,create,append,close,delete:users/", "--sign"
    )
    with streamkeeper.TestServer("--keys", tmp_path / "keys.json") as server:
        answers, name = Answers(server.url, auth=key + "\n"), ["users", "ü (1)", "chat"]
        for _ in range(2):
            with answers.sync_writer(name) as answer:
                answer.send(1)
                answer.save([1])
        url = answers.url(name) + "?offset=-1&live=raw"
        assert fetch(streamkeeper.sign(url, key, 60))[::2] == (200, OPENING + b"data: 1\n\n")
        assert fetch(streamkeeper.sign(url, key, 60).replace("chat", "other"))[0] == 401
        assert (fetch(streamkeeper.sign(url, key, -120))[0], fetch(url)[0]) == (401, 401)
