"""The example with real workers: the cases that sdk/suite does not check for both packages."""

import asyncio

import pytest

import streamkeeper
from kit import (
    FAILED,
    FOREVER,
    LONG,
    STOPPED,
    Application,
    Chat,
    Tab,
    create_key,
    fetch,
    new_tag,
    until,
    user,
    words,
)


def test_a_stop_ends_a_silent_model_before_its_next_heartbeat(first, second):
    script = f"9 0 pause=3:{FOREVER}"
    chat, tag = Chat(), new_tag()
    tabs = [chat.ask(first, f"{tag} {script}").shows(words(tag, 3)), chat.resume(second)]
    assert tabs[1].response.headers["x-vercel-ai-ui-message-stream"] == "v1"
    assert chat.stop(second) == 204
    first.says(f"aborted {tag}", seconds=1 if LONG else 30)
    tabs.append(chat.resume(first))
    assert {(tab.end().text, tab.ending) for tab in tabs} == {(tabs[0].text, STOPPED)}
    assert until(lambda: chat.history(second)[1:], "saved answer")[0].startswith(tabs[0].text)
    assert chat.stop(second) == 204


def test_an_exception_of_the_model_is_an_error_event(first, second):
    chat, tag = Chat(), new_tag()
    for tab in (chat.ask(first, f"{tag} 9 0 throw=3").end(), chat.resume(second).end()):
        assert (tab.text, tab.ending) == (words(tag, 3), FAILED)
        assert b"secret" not in tab.raw
    first.says("RuntimeError: a secret of the model")


def test_another_user_can_neither_read_nor_stop_nor_replace_an_answer(first):
    chat, tag = Chat(session="ann"), new_tag()
    tab = chat.ask(first, f"{tag} 9 0 pause=3:{FOREVER}").shows(words(tag, 3))
    other, anonymous = Chat(chat.id, session="bob"), Chat(chat.id, session=None)
    assert (other.resume(first).end().status, other.history(first)) == (204, [])
    other.stop(first)
    other.ask(first, "own 1 0").end()
    assert (anonymous.resume(first).end().status, anonymous.stop(first)) == (401, 401)
    for id in ("..", f"../{user('ann')}/{chat.id}"):
        assert Chat(id, session="bob").ask(first, "own 1 0").end().status == 400
    assert chat.stop(first) == 204
    assert (tab.end().text, tab.ending) == (words(tag, 3), STOPPED)
    assert tab.raw.count(b"abort") == 1


def test_a_missing_key_and_a_missing_server_are_errors_that_name_the_cause(tmp_path):
    keys = tmp_path / "keys.json"
    reader = create_key(keys, "--grant", "read:*")
    with (
        streamkeeper.TestServer("--keys", keys) as server,
        Application("chat", server.url, START_TIMEOUT=0.2) as worker,
    ):
        tab = Chat().ask(worker, "a 1 0").end()
        assert (tab.status, b"unauthorized" in tab.raw) == (503, True)
        worker.says(r"PUT http://\S+: 401 .*STREAM_AUTH")

        async def write(key):
            async with streamkeeper.Answers(server.url, auth=key).writer("chat"):
                pytest.fail("the model runs")

        for key, code, status in [
            (reader[:-4] + "AAAA", "unauthorized", 401),
            (reader, "forbidden", 403),
        ]:
            with pytest.raises(streamkeeper.AnswerError) as raised:
                asyncio.run(write(key))
            assert (raised.value.code, raised.value.status, key in str(raised.value)) == (
                code,
                status,
                False,
            )

        server.kill()
        for tab in (Chat().ask(worker, "a 1 0").end(), Chat().resume(worker).end()):
            assert (tab.status, b"unavailable" in tab.raw) == (503, True)
        worker.says(r"PUT http://\S+: the server does not answer \(ConnectError")
        assert "finished" not in worker.log


@pytest.mark.parametrize("leaves", [False, True], ids=["stalls", "leaves"])
def test_memory_does_not_grow_when_the_first_client_does_not_read(server, leaves):
    megabytes = 500 if LONG else 48
    with Application("chat", server.url) as worker:
        peaks = []
        for size in (8, megabytes):
            name = new_tag()
            tab = Tab(f"{worker.url}/test/flood/{name}?megabytes={size}", reads=False)
            if leaves:
                tab.leave()
            worker.says(f"finished {name}", seconds=500)
            headers = until(lambda name=name: closed(f"{server.url}/{name}"), "end")
            assert int(headers["stream-bytes"]) >= size << 20
            peaks.append(worker.peak_megabytes())
            if not leaves and size == 8:
                tab.thread.start()
                assert [int(data) for data in tab.end().data] == list(range(size * 256))
            tab.leave()
            fetch(f"{server.url}/{name}", "DELETE")
        print(
            f"peak memory: {peaks[0]:.1f} MiB after 8 MiB, {peaks[1]:.1f} MiB after {megabytes} MiB"
        )
        assert peaks[1] - peaks[0] < 16


def closed(url):
    headers = fetch(url, "HEAD")[1]
    return headers if headers["stream-closed"] else None


def test_an_answer_expires_and_its_history_stays(server):
    brief, name = streamkeeper.Answers(server.url, ttl=2, heartbeat=0.2), new_tag()
    with brief.sync_writer(name) as answer:
        answer.save(["question"])
    until(lambda: fetch(brief.url(name), "HEAD")[0] == 404, "expiry")
    assert (asyncio.run(brief.resume_body(name)), asyncio.run(brief.load(name))) == (
        None,
        ["question"],
    )
