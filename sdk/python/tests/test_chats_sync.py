"""Managing chats without an event loop."""

import pytest

from streamkeeper.chats import Chats, PlainText

QUESTION = {"id": "q", "role": "user", "content": "Hi"}


@pytest.fixture
def chats(answers):
    return Chats(answers, format=PlainText())


def titles(chats, owner):
    return [row.title for row in chats.sync_list(owner).chats]


def test_sync_add_stores_messages_once_with_their_title_and_time(chats, name):
    assert chats.sync_add([name, "a"], [QUESTION], title="Imported", at=7) == 1
    assert chats.sync_add([name, "a"], [QUESTION]) == 0
    assert [message["content"] for message in chats.sync_load([name, "a"])] == ["Hi"]
    assert [(row.title, row.at) for row in chats.sync_list(name).chats] == [("Imported", 7)]


def test_sync_rename_sets_and_resets_the_title_of_an_existing_chat(chats, name):
    assert chats.sync_rename([name, "a"], "Greeting") is False
    chats.sync_add([name, "a"], [QUESTION])
    assert chats.sync_rename([name, "a"], "Greeting") is True
    assert titles(chats, name) == ["Greeting"]
    chats.sync_rename([name, "a"], None)
    assert titles(chats, name) == ["Hi"]


def test_sync_erase_removes_only_the_chats_of_its_owner(chats, name):
    for owner in ("ada", "adam"):
        chats.sync_add([name, owner, "a"], [QUESTION])
    erasure = chats.sync_erase([name, "ada"])
    assert (erasure.chats, erasure.not_erased) == (1, [])
    assert chats.sync_load([name, "ada", "a"]) == []
    assert titles(chats, [name, "ada"]) == []
    assert titles(chats, [name, "adam"]) == ["Hi"]
