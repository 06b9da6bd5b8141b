"""The package shares neither context variables nor the random generator with its program.

Generated users run at once, and share requests, loops and threads. Each function of a user must
see that user's variable, also after failures and stops.
"""

import asyncio
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

from starlette.requests import Request

import streamkeeper
from gateway import Gateway
from kit import LONG, SEED
from streamkeeper import Answers
from streamkeeper.chats import Chats, PlainText
from streamkeeper.streams import Subscription, follow, follow_many, open_writer, work

USER = ContextVar("user", default=None)
OTHER = "another user"


class User:
    def __init__(self, base, name, answers, generator):
        self.base = base
        self.name = name
        self.url = f"{base}/{name}"
        self.answers = answers
        self.generator = generator
        self.expected = set()
        self.seen = set()

    def note(self, what):
        self.seen.add((what, USER.get()))

    def plain(self, what, result=None):
        self.expected.add((what, self.name))

        def function(*_):
            self.note(what)
            return result

        return function

    def any(self, what, result=None):
        """A plain function, an async one, or a plain one that returns a coroutine."""
        plain = self.plain(what, result)

        async def function(*_):
            await asyncio.sleep(0)
            return plain()

        return self.generator.choice([plain, function, lambda *_: function()])

    def options(self, make):
        return {"headers": make("headers", {}), "on_status": make("on_status")}

    async def live(self, part):
        USER.set(self.name)
        await part(self)


async def as_other(work):
    async def run():
        USER.set(OTHER)
        await work()

    await asyncio.create_task(run())


async def async_writer(user):
    writer = await open_writer(user.any("url", user.url), **user.options(user.any))
    await writer.append(1)
    user.plain("after a call")()
    # A large message travels alone, so it calls the functions again.
    await as_other(lambda: writer.append("x" * 70_000))


async def plain_writer(user):
    options = user.options(user.any)
    writer = await asyncio.to_thread(open_writer, user.any("url", user.url), **options)
    await as_other(lambda: asyncio.to_thread(writer.append, "x" * 70_000))


async def fill(url, close=True):
    async with open_writer(url, close=close, on_status=bool) as writer:
        await writer.append(1)


async def async_reader(user):
    async def read():
        async for _ in batches:
            assert USER.get() == OTHER

    await fill(user.url)
    batches = follow(user.any("url", user.url), **user.options(user.any))
    await as_other(read)


async def plain_reader(user):
    await fill(user.url)
    base = user.plain("url", user.base)
    batches = follow_many(base, streams=[user.name], **user.options(user.plain))
    await as_other(lambda: asyncio.to_thread(list, batches))


async def worker_options(user):
    streams = [f"{user.name}/{number}" for number in range(2)]
    await asyncio.gather(*(fill(f"{user.base}/{stream}", close=False) for stream in streams))
    stop = threading.Event()
    on_event = user.plain("on_event")
    return {
        "url": f"{user.base}/__ds/subscriptions/{user.name}",
        "create": Subscription(streams=streams, start="-1"),
        "single": True,
        "concurrency": 2,
        "grace": 60,
        "stop": stop,
        "on_event": lambda _: (on_event(), stop.set()),
        **user.options(user.any),
    }


async def async_worker(user):
    both = asyncio.Barrier(2)
    note = user.plain("handler")

    async def handle(stream, batch):
        note()
        await both.wait()
        USER.set(OTHER)
        await batch.open_writer(f"{user.url}/out", on_status=bool)
        raise KeyError

    working = work(handler=handle, **await worker_options(user))
    await as_other(lambda: working)


async def plain_worker(user):
    both = threading.Barrier(2)
    note = user.plain("handler")

    def handle(stream, batch):
        note()
        both.wait(60)
        USER.set(OTHER)
        batch.open_writer(f"{user.url}/out", on_status=bool)
        raise KeyError

    await asyncio.to_thread(work, handler=handle, **await worker_options(user))


async def answer(user):
    async with user.answers.writer(user.name, on_end=user.any("on_end")) as writer:
        await writer.send(1)
        if user.generator.random() < 0.7:
            await as_other(lambda: user.answers.stop(user.name))
            await asyncio.Event().wait()
    user.plain("after a call")()


async def plain_answer(user):
    has_ended = threading.Event()
    note = user.plain("on_end")

    def write():
        with user.answers.sync_writer(user.name, on_end=lambda _: (note(), has_ended.set())) as it:
            it.send(1)
        has_ended.wait(60)

    await asyncio.to_thread(write)


async def chat(user):
    has_begun = asyncio.Event()
    has_ended = asyncio.Event()
    is_stopped = user.generator.random() < 0.7
    note = user.plain("model")
    # Whoever stores the end of a run calls the hook of its own `Chats`.
    ends = []

    async def on_end(_):
        ends.append(USER.get())
        has_ended.set()

    async def model(_):
        try:
            yield "Hi"
            has_begun.set()
            if is_stopped:
                await asyncio.Event().wait()
        finally:
            note()
            has_finished.set()

    async def receive():
        question = {"id": "q", "role": "user", "content": "Hi"}
        body = json.dumps({"kind": "ask", "tab": "t", "message": question})
        return {"type": "http.request", "body": body.encode()}

    has_finished = asyncio.Event()
    chats = Chats(user.answers, format=PlainText(), on_end=on_end)
    headers = [(b"content-type", b"application/json")]
    request = Request({"type": "http", "method": "POST", "path": "/", "headers": headers}, receive)
    await chats.handle(request, [user.name, "chat"], model, admit=user.any("admit"))
    await has_begun.wait()
    if is_stopped:
        await chats.stop([user.name, "chat"])
    await has_ended.wait()
    await has_finished.wait()
    assert set(ends) == {user.name}


PARTS = [
    async_writer,
    plain_writer,
    async_reader,
    plain_reader,
    async_worker,
    plain_worker,
    answer,
    plain_answer,
    chat,
]


def test_each_function_sees_the_variables_of_the_call_that_has_passed_it(server, name):
    generator = random.Random(SEED)
    failures = random.Random(SEED)
    parts = PARTS * (10 if LONG else 2)
    generator.shuffle(parts)
    state = random.getstate()

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(len(parts)))
        async with asyncio.timeout(120):
            await asyncio.gather(*(user.live(part) for user, part in zip(users, parts)))
            await streamkeeper.shutdown()
            while any(user.expected - user.seen for user in users) and not any(map(foreign, users)):  # noqa: ASYNC110
                await asyncio.sleep(0.02)

    def foreign(user):
        return user.seen - user.expected

    with Gateway(server.url, lambda _: 502 if failures.random() < 0.1 else None) as gateway:
        answers = Answers(gateway.url, auth="", start_timeout=60)
        users = [
            User(gateway.url, f"{name}{number}", answers, random.Random(generator.random()))
            for number in range(len(parts))
        ]
        asyncio.run(main())
    assert [(part, foreign(user)) for user, part in zip(users, parts) if foreign(user)] == []
    assert random.getstate() == state
