"""A server and two workers that the tests share. `STREAMKEEPER_BIN` names the binary."""

import pytest

import streamkeeper
from kit import LONG, Application, new_tag
from site_kit import Site
from streamkeeper._client import live, live_route

# Other people's frameworks, and the release files. A file that you name runs anyway.
if not LONG:
    collect_ignore = [
        "test_convert.py",
        "test_convert_endings.py",
        "test_convert_graphs.py",
        "test_convert_providers.py",
        "test_django.py",
        "test_frameworks.py",
        "test_package.py",
    ]


@pytest.fixture(scope="session")
def server():
    with streamkeeper.TestServer() as server:
        yield server


@pytest.fixture(scope="session")
def first(server):
    # With a rare heartbeat, only the watch for a stop can end a silent model in time.
    with Application("chat", server.url, HEARTBEAT=100, DEAD_AFTER=200) as worker:
        yield worker


@pytest.fixture(scope="session")
def second(server):
    with Application("chat", server.url, HEARTBEAT=100, DEAD_AFTER=200) as worker:
        yield worker


@pytest.fixture
def answers(server):
    return streamkeeper.Answers(server.url, auth="")


@pytest.fixture
def name():
    return new_tag()


@pytest.fixture
def eager_live_batches(monkeypatch):
    """The first batch begins a live batch, also after one has broken."""
    monkeypatch.setattr(live_route, "_OFTEN", 1)
    monkeypatch.setattr(live, "_AGE_SECONDS", 30)
    monkeypatch.setattr(live_route, "_PAUSE_SECONDS", 0)
    # An earlier gateway may have had the same port.
    monkeypatch.setattr(live_route, "_histories", {})


@pytest.fixture
def site(server):
    with Site(server.url) as site:
        yield site
