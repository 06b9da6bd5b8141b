"""The option `history`, which keeps the messages in the application's database."""

import asyncio
import copy
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

import streamkeeper
from streamkeeper import AnswerError, Answers, merge_answer


class BlockingDatabase:
    """A database with one chat. Each transaction first calls `connect`."""

    def __init__(self):
        self.messages = []
        self.names = []
        self.connect = lambda: None

    def load(self, name):
        with pytest.raises(RuntimeError, match="no running event loop"):
            asyncio.get_running_loop()
        return self.read(name)

    def update(self, name, change):
        self.connect()
        self.write(change(self.read(name)))

    def read(self, name):
        self.names.append(name)
        return copy.deepcopy(self.messages)

    def write(self, messages):
        if messages is not None:
            self.messages = messages


class AsyncDatabase(BlockingDatabase):
    async def load(self, name):
        return self.read(name)

    async def update(self, name, change):
        await asyncio.to_thread(self.connect)
        self.write(await change(self.read(name)))


@pytest.fixture(params=[BlockingDatabase, AsyncDatabase])
def database(request):
    return request.param()


@pytest.fixture
def answers(server, database):
    return Answers(server.url, history=database)


def test_update_save_load_and_delete_use_the_database_and_not_a_stream(
    server, answers, database, name
):
    name = ["users", "ann", name]
    with answers.sync_writer(name) as answer:
        answer.save([{"id": "a"}])
        added = answer.update(lambda stored: [*stored, {"parts": ("\ud83d",)}])
        assert added == [{"id": "a"}, {"parts": ["\ufffd"]}]
        assert answer.update(lambda _: None) is None
    assert (answers.sync_load(name), Answers(server.url).sync_load(name)) == (added, [])
    answers.sync_delete(name)
    assert database.messages == []
    assert all(each == name for each in database.names)
    with pytest.raises(AnswerError) as raised:
        answers.sync_load(["users", "ann/chat"])
    assert raised.value.code == "invalid_name"


@pytest.mark.parametrize("method", ["update", "save"])
def test_a_late_write_is_dropped_if_its_answer_is_replaced_meanwhile(
    answers, database, name, method
):
    is_waiting = threading.Event()
    release = threading.Event()
    with answers.sync_writer(name) as old:
        database.connect = lambda: (is_waiting.set(), release.wait(60))
    with ThreadPoolExecutor() as threads:
        argument = ["old"] if method == "save" else lambda _: ["old"]
        late = threads.submit(getattr(old, method), argument)
        assert is_waiting.wait(60)
        database.connect = lambda: None
        with answers.sync_writer(name) as newer:
            newer.update(lambda _: ["new"])
            release.set()
            assert (late.result(60), database.messages) == (None, ["new"])


def test_the_hook_saves_a_stopped_answer(answers, database, name):
    with answers.sync_writer(name, on_end=lambda end: end.sync_save([end.reason])) as answer:
        answers.sync_stop(name)
        answer.sleep(60)
    assert database.messages == ["stopped"]


def test_an_error_of_the_database_reaches_the_application_and_the_answer_can_be_resumed(
    server, database, name
):
    def refuse():
        raise ConnectionError("the database is down")

    errors = []
    database.connect = refuse
    answers = Answers(server.url, history=database, on_error=errors.append, exact=True)
    with answers.sync_writer(name, on_end=lambda end: end.sync_save(["a"])) as answer:
        with pytest.raises(ConnectionError):
            answer.update(lambda _: ["a"])
        answer.send(1)
    assert (b"".join(answers.sync_resume_body(name)), answers.sync_status(name)) == (
        b"data: 1\n\n",
        "done",
    )
    assert [type(error) for error in errors] == [ConnectionError]


def test_no_transaction_begins_while_the_server_is_down(database, name):
    with streamkeeper.TestServer() as server:
        with Answers(server.url, history=database, retry_timeout=1).sync_writer(name) as answer:
            database.connect = pytest.fail
        server.kill()
        with pytest.raises(AnswerError) as raised:
            answer.update(lambda _: ["a"])
    assert (raised.value.code, database.names) == ("unavailable", [])


@pytest.mark.parametrize("update", [lambda *_: None, lambda _, change: change({"rows": []})])
def test_a_store_that_breaks_its_contract_is_refused(server, name, update):
    answers = Answers(server.url, history=SimpleNamespace(load=lambda _: None, update=update))
    with answers.sync_writer(name) as answer, pytest.raises(AnswerError, match=r"history\.update"):
        answer.save(["a"])
    with pytest.raises(AnswerError, match=r"history\.load"):
        answers.sync_load(name)


def test_stored_messages_that_are_not_dictionaries_are_refused_and_can_be_deleted(
    answers, database, name
):
    with answers.sync_writer(name) as answer:
        for item in ['{"id":"q"}', None, ({"id": "q"},)]:
            database.messages = [{"id": "first"}, item]
            with pytest.raises(AnswerError, match="parse"):
                answer.update(lambda stored: stored)
            with pytest.raises(AnswerError, match="parse"):
                answers.sync_load(name)
    answers.sync_delete(name)
    assert database.messages == []


QUESTION = {"id": "q", "role": "user", "parts": [{"type": "file"}, {"type": "text", "text": "?"}]}
REPLY = {"id": "a", "role": "assistant", "parts": []}
ALTERED = {**QUESTION, "parts": QUESTION["parts"][1:]}


@pytest.mark.parametrize(
    ("returned", "is_error"),
    [
        pytest.param([{**QUESTION, "id": "1"}], True, id="its own ids"),
        pytest.param([ALTERED], True, id="only text parts"),
        pytest.param([{**QUESTION, "parts": "[]"}], True, id="the parts as a string"),
        pytest.param([{"createdAt": 1, **QUESTION}], False, id="more members"),
        pytest.param([], False, id="a cleared chat"),
        pytest.param([{**REPLY, "id": "hello"}], False, id="a cleared chat with a greeting"),
    ],
)
def test_a_database_that_alters_the_question_is_reported(server, name, returned, is_error):
    errors = []
    database = BlockingDatabase()
    with Answers(server.url, history=database, on_error=errors.append).sync_writer(name) as answer:
        answer.update(lambda _: [QUESTION])
        database.messages = returned
        answer.update(lambda stored: merge_answer(stored, [QUESTION, REPLY]))
    reports = [(error.code, "altered" in str(error)) for error in errors]
    assert reports == ([("invalid_option", True)] if is_error else [])


def test_an_edit_by_the_answer_itself_or_by_a_newer_one_is_not_reported(server, database, name):
    errors = []
    answers = Answers(server.url, history=database, on_error=errors.append)
    with answers.sync_writer(name) as old:
        old.update(lambda _: [QUESTION])
        old.save([ALTERED])
        old.update(lambda _: [QUESTION])
    with answers.sync_writer(name) as newer:
        newer.update(lambda _: [ALTERED])
        assert old.update(lambda stored: stored) is None
    assert errors == []
