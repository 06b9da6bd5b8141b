"""The cases of `sdk/cases`, which the npm package passes too."""

import json
import re
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import combinations_with_replacement
from urllib.parse import unquote

import pytest

from kit import ROOT, fetch
from site_kit import events
from streamkeeper import AnswerError, Answers, merge_answer, merge_question, sign
from streamkeeper._answers import history
from streamkeeper._answers.events import Splitter, detect, last_event
from streamkeeper._answers.framing import kind_of
from streamkeeper._answers.names import locate_answer
from streamkeeper._answers.position import CatchUp, Diverged, Position, checksum

URL = "http://127.0.0.1:1/v1/stream"


def cases(name):
    return pytest.mark.parametrize(
        "case", json.loads((ROOT / f"sdk/cases/{name}.json").read_bytes())
    )


@contextmanager
def outcome(case):
    if "error" not in case:
        yield
        return
    with pytest.raises(AnswerError) as raised:
        yield
    assert (raised.value.code, "hidden" in str(raised.value)) == (case["error"], False)


@cases("merge-question")
def test_merging_a_question(case):
    with outcome(case):
        tools = case.get("browserTools", ())
        assert merge_question(case["stored"], case["body"], browser_tools=tools) == case["merged"]


@cases("merge-answer")
def test_merging_an_answer(case):
    with outcome(case):
        assert merge_answer(case["stored"], case["messages"]) == case["merged"]


@cases("splitting")
def test_splitting(case):
    data = case["text"].encode()
    for a, b in combinations_with_replacement(range(len(data) + 1), 2):
        splitter = Splitter()
        blocks = [
            block.decode()
            for piece in (data[:a], data[a:b], data[b:])
            for block in splitter.feed(piece)
        ]
        assert blocks == case["blocks"], (a, b)


@cases("formats")
def test_formats(case):
    assert detect(Splitter().feed(case["text"].encode())) == case["format"]


@cases("last-events")
def test_last_events(case):
    assert last_event(case["ending"], case["format"]).decode() == case["text"]


@cases("failures")
def test_failures(case, site):
    text = case["text"].encode()
    media_type = case.get("type", "text/event-stream")
    for options in ({}, {"exact": True, "run_ahead": True}):
        ends = []
        site.name += "x"
        site.configure(
            **options,
            format=case.get("format"),
            on_end=lambda end, to=ends: to.append((end.reason, bool(end.error))),
        )
        served = site.ask(events([text], media_type), key="k").end().raw
        assert served == text if options else served.count(b"data:") == text.count(b"data:")
        assert site.answers.sync_status(site.name) == case["reason"]
        site.ask(events([text], media_type), key="k").end()
        expected = [("done", False)] if case["reason"] == "done" else [("failed", True)] * 2
        assert (ends, site.errors) == (expected, [])


@cases("positions")
def test_positions(case):
    body = (case["seen"] + case["rest"]).encode()
    kind = kind_of(case["type"])
    assert checksum(case["seen"].encode(), kind) == case["sum"]
    text = body.decode()
    for at in range(len(text) + 1):
        catch_up = CatchUp(Position("a", case["count"], case["sum"]), kind)
        rest = catch_up.feed(text[:at].encode()) + catch_up.feed(text[at:].encode())
        assert rest.decode() == case["rest"]
    if case["count"]:
        with pytest.raises(Diverged):
            CatchUp(Position("a", case["count"], case["sum"] + 1), kind).feed(body)


@cases("names")
def test_names(case):
    with outcome(case):
        path = locate_answer(Answers(URL)._options, case["name"]).url.removeprefix(f"{URL}/")
        assert list(map(unquote, path.split("/"))) == case["parts"]


@cases("options")
def test_options(case):
    options = {
        re.sub("([A-Z])", r"_\1", name).lower(): value for name, value in case["options"].items()
    }
    with outcome(case):
        Answers(**{"url": URL, **options})


@cases("history")
def test_history(case):
    messages = []
    is_history = history.apply(messages, json.dumps(case["records"]).encode())
    assert (messages if is_history else None) == case.get("messages")


@cases("signing")
def test_signing(case):
    with outcome(case):
        signed = sign(
            case["url"],
            case["key"],
            datetime.fromtimestamp(case["expiresAt"], UTC),
            case["method"],
        )
        assert signed.startswith(case["url"])
        assert signed.endswith(f"&ds-signature={case['signature']}")


@cases("stored")
def test_stored(case, site):
    headers = {"content-type": "text/event-stream", "stream-closed": "true"}
    incarnation = fetch(site.answers.url(site.name), "PUT", headers, case["stored"].encode())[1][
        "stream-incarnation"
    ]
    tab = site.resume()
    tab.thread.join(60)
    served = (
        tab.response.headers["content-type"],
        tab.raw.decode().replace(incarnation, "LIFE"),
        tab.is_cut,
    )
    assert served == (case["type"], case["served"], case.get("isBroken", False))
