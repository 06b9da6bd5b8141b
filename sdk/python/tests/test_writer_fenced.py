"""The writers of a worker's attempt, with a function in place of the worker's hold."""

import asyncio

import pytest

from gateway import Gateway
from streamkeeper._client.loop import call
from streamkeeper.streams import StreamError
from streamkeeper.streams._writer.fenced import FencedWriters
from writer_kit import code_of, is_append, run, stored


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


async def is_held():
    pass


async def attempt(input, confirm=is_held):
    return FencedWriters("job", input, asyncio.get_running_loop(), confirm)


def test_the_count_of_a_plain_handler_belongs_to_its_input_message(url):
    counts = []
    for input in ("a", "a", "b", "b"):
        writers = call(attempt(input))
        with writers.open(url) as writer:
            counts.append(writer.count)
            writer.append(input)
        call(writers.detach())
    assert (counts, stored(url)) == ([0, 1, 0, 1], (list("aabb"), False))


def test_a_writer_whose_hold_is_lost_takes_no_epoch(url):
    async def is_lost():
        raise KeyError

    async def main():
        writers = await attempt("a")
        successor = await writers.open(url, replay=True)
        with pytest.raises(KeyError):
            await (await attempt("a", is_lost)).open(url)
        await successor.append(1)
        await writers.detach()

    asyncio.run(main())
    assert stored(url) == ([1], False)


def test_a_successor_that_is_granted_after_the_confirmation_wins(url):
    async def main():
        loop = asyncio.get_running_loop()
        successors = []

        async def confirm():
            assert asyncio.get_running_loop() is loop
            if successors:
                raise KeyError
            successors.append(await (await attempt("a")).open(url, replay=True))

        # With the same offer as its successor, the first writer asks and confirms again.
        with pytest.raises((StreamError, KeyError)):
            await (await attempt("a", confirm)).open(url)
        await successors[0].append(1)
        await successors[0].flush()

    asyncio.run(main())


def test_each_new_offer_is_confirmed(server, name):
    steps = []

    async def confirm():
        steps.append("confirm")

    def lose_first_take(request):
        if request.method != "POST":
            return None
        epoch = request.headers["producer-epoch"]
        steps.append("ask" if epoch == "0" else "take")
        if steps.count("take") == 1 and epoch != "0":
            return 403, {"producer-epoch": epoch}
        return None

    call(attempt("a")).open(f"{server.url}/{name}")
    with Gateway(server.url, lose_first_take) as gateway:
        call(attempt("a", confirm)).open(f"{gateway.url}/{name}")
    assert steps == ["ask", "confirm", "take"] * 2


def test_a_server_without_claims_is_refused(server, name):
    def refuse_claims(request):
        return {"status": 400, "code": "empty_body"} if request.headers["producer-claim"] else None

    with Gateway(server.url, refuse_claims) as gateway:
        assert code_of(call(attempt("a")).open, f"{gateway.url}/{name}") == "refused"


def test_the_end_of_the_attempt_ends_calls_that_wait(server, name):
    async def main(url):
        is_confirming = asyncio.Event()
        may_confirm = asyncio.Event()

        async def confirm():
            is_confirming.set()
            await may_confirm.wait()

        writers = await attempt("a", confirm)
        may_confirm.set()
        writer = await writers.open(url, replay=True)
        await writer.append(1)
        may_confirm.clear()
        is_confirming.clear()
        waits = [asyncio.ensure_future(it) for it in (writer.flush(), writers.open(f"{url}2"))]
        await is_confirming.wait()
        writers.abandon()
        later = [writer.append(2), writers.open(f"{url}3"), writers.detach()]
        errors = await asyncio.gather(*waits, *later, return_exceptions=True)
        assert [error.code for error in errors] == ["closed"] * 5

    with Gateway(server.url, lambda request: 502 if is_append(request) else None) as gateway:
        asyncio.run(main(f"{gateway.url}/{name}"))


def test_what_a_fenced_writer_drops_is_no_loss(server, name):
    code = """
import asyncio, sys
from streamkeeper.streams import open_writer
from streamkeeper.streams._writer.fenced import FencedWriters
async def main():
    for number in "12":
        writers = FencedWriters("job", "a", asyncio.get_running_loop(), lambda: asyncio.sleep(0))
        await (await writers.open(sys.argv[1] + number, replay=True, on_status=bool)).append(1)
    writers.abandon()
other = open_writer(sys.argv[1])
asyncio.run(main())
"""
    with Gateway(server.url, lambda request: 502 if is_append(request) else None) as gateway:
        result = run(code, f"{gateway.url}/{name}")
    assert (result.returncode, result.stderr) == (0, "")
