"""The history of each chat in SQLite, with one row for each message. Replace this with your
database. The package calls `load` and `update` in a thread, because they are not `async`.
"""

import json
import os
import sqlite3
from collections.abc import Callable
from contextlib import closing
from typing import Any

Messages = list[dict[str, Any]]

CREATE = """create table if not exists messages (
    owner text, chat text, id text, place integer, message text, primary key (owner, chat, id))"""
SELECT = "select message from messages where owner = ? and chat = ? order by place"
UPSERT = """insert into messages values (?, ?, ?, ?, ?) on conflict (owner, chat, id)
    do update set place = excluded.place, message = excluded.message"""
REMOVE_OTHERS = """delete from messages
    where owner = ? and chat = ? and id not in (select value from json_each(?))"""


def load(name: list[str]) -> Messages:
    with closing(connect()) as db:
        return read(db, name)


def update(name: list[str], change: Callable[[Messages], Messages | None]) -> None:
    # Closing a connection rolls back what was not committed.
    with closing(connect()) as db:
        db.execute("begin immediate")  # Locks out other threads and processes.
        messages = change(read(db, name))
        if messages is not None:
            write(db, name, messages)
        db.commit()


def connect() -> sqlite3.Connection:
    db = sqlite3.connect(os.environ.get("DATABASE", "chats.db"), timeout=10)
    db.execute(CREATE)
    return db


def key_of(name: list[str]) -> tuple[str, str]:
    """With a name of another shape, different users could share their rows."""
    match name:
        case ["users", owner, chat]:
            return owner, chat
    raise ValueError('This history needs names like ["users", owner, chat].')


def read(db: sqlite3.Connection, name: list[str]) -> Messages:
    owner, chat = key_of(name)
    return [json.loads(message) for (message,) in db.execute(SELECT, (owner, chat))]


def write(db: sqlite3.Connection, name: list[str], messages: Messages) -> None:
    owner, chat = key_of(name)
    db.execute(REMOVE_OTHERS, (owner, chat, json.dumps([message["id"] for message in messages])))
    for place, message in enumerate(messages):
        db.execute(UPSERT, (owner, chat, message["id"], place, json.dumps(message)))
