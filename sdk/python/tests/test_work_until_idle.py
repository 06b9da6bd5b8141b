"""A worker that ends when its subscription is idle."""

import asyncio
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pytest

from gateway import Gateway
from kit import HERE
from streamkeeper.streams import RetryAfter, Subscription, work
from work_kit import Jobs, results_in, work_as, work_requests

both_forms = pytest.mark.parametrize("form", ["sync", "async"])


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


def test_the_test_in_the_readme_passes():
    readme = (HERE.parent / "README.md").read_text()
    names = {}
    exec(re.search(r"## Test a handler\s+```python\n(.*?)```", readme, re.DOTALL)[1], names)
    names["test_an_order_is_handled"]()


@both_forms
def test_it_handles_existing_streams_and_those_that_its_handlers_create(server, name, form):
    seen = []

    def handle(stream, batch):
        [number] = batch.messages
        seen.append(number)
        if number < 20:
            http.put(f"{server.url}/{name}/{number + 5}", json=[number + 5]).raise_for_status()

    url = f"{server.url}/__ds/subscriptions/{name}"
    create = Subscription(pattern=f"{name}/*", start="-1")
    with httpx.Client(verify=False) as http:
        for number in range(5):
            http.put(f"{server.url}/{name}/{number}", json=[number]).raise_for_status()
        # The second run finds nothing.
        for _ in range(2):
            work_as(form, url, handle, create=create, concurrency=3, until_idle=True)
            assert sorted(seen) == list(range(25))


@both_forms
def test_it_reports_and_raises_the_first_error(server, jobs, form):
    error = KeyError("id")
    events = []

    def handle(stream, batch):
        if stream == jobs.names[1]:
            raise error

    with Gateway(server.url) as gateway, pytest.raises(KeyError) as raised:
        url = jobs.url.replace(server.url, gateway.url)
        work_as(form, url, handle, until_idle=True, on_event=events.append)
    assert [raised.value, *(event.error for event in events)] == [error, error]
    assert "KeyError: 'id'" in [result.get("error") for result in results_in(gateway)]
    assert jobs.pending() == jobs.names[1:]


@both_forms
def test_a_deferral_is_no_error_and_is_not_awaited(jobs, form):
    def handle(stream, batch):
        if stream == jobs.names[0]:
            raise RetryAfter(600)

    work_as(form, jobs.url, handle, until_idle=True)
    assert jobs.pending() == jobs.names[:1]


@pytest.mark.parametrize("is_stuck", [False, True])
def test_it_raises_the_error_of_a_time_limit(jobs, is_stuck):
    async def handle(stream, batch):
        for _ in range(1 + is_stuck):
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(60)

    with pytest.raises(TimeoutError, match="`timeout`"):
        asyncio.run(work(jobs.url, handle, until_idle=True, timeout=0.05, lease=2))


def test_it_polls_while_another_worker_runs_a_handler(server, jobs):
    has_begun = threading.Event()
    has_polled = threading.Event()

    def handle(stream, batch):
        has_begun.set()
        assert has_polled.wait(60)

    def count(request):
        if sum(not it["results"] for it in work_requests(gateway)) >= 4:
            has_polled.set()

    with ThreadPoolExecutor() as pool, Gateway(server.url, count) as gateway:
        other = pool.submit(work, jobs.url, handle, until_idle=True)
        assert has_begun.wait(60)
        work(jobs.url.replace(server.url, gateway.url), lambda *_: None, until_idle=True)
        assert jobs.pending() == []
        other.result()
    assert not work_requests(gateway)[0]["wait"]
