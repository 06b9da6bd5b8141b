"""The bytes that clients get: exact events, NDJSON, plain text, and bodies that are not quite
events.
"""

import asyncio
import random
import time

import pytest

import streamkeeper
from kit import SEED, fetch, until
from site_kit import events, silent_after

BODIES = {
    "text/event-stream": "\ufeff: own\r\n\r\ndata: ü\r\r\n\nevent: streamkeeper\ndata: 1\n\n"
    ": streamkeeper stopped\ndata\n",
    "application/x-ndjson": '{"a":"😀"}\r\n\n{"b":2}\n{"c":3}',
    "text/plain": "one\r\n\n\n: heartbeat\n\n😀 \udcff two",
}


@pytest.mark.parametrize("kind", BODIES)
def test_an_exact_answer_has_the_bytes_of_the_application(site, kind):
    body, chance = BODIES[kind].encode(errors="surrogateescape"), random.Random(SEED)
    for count in (0, 5, len(body)):
        cuts = sorted(chance.sample(range(len(body)), count))
        pieces = [body[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True)]
        for tab in (
            site.ask(events(pieces, kind), exact=kind == "text/event-stream"),
            site.resume(),
        ):
            assert (tab.end().raw, tab.response.headers.get_content_type()) == (body, kind)


@pytest.mark.parametrize(
    ("kind", "piece", "last"),
    [
        (
            "text/event-stream",
            b"data: 1\r\n\r\n",
            b'event: abort\ndata: {"type":"abort","reason":"stopped"}\n\n',
        ),
        ("application/x-ndjson", b"1\n", b'{"type":"abort","reason":"stopped"}\n'),
        ("text/plain", b"1", b""),
    ],
)
def test_a_stopped_exact_answer_never_looks_complete(site, kind, piece, last):
    site.configure(exact=True, heartbeat=0.05)
    tabs = [site.ask(events(silent_after(piece), kind)).has(piece), site.resume().has(piece)]
    until(lambda: b"heartbeat" in site.stored, "heartbeat")
    site.stop()
    for tab in [*tabs, site.resume()]:
        tab.thread.join(60)
        assert (tab.raw, tab.is_cut) == (piece + last, kind != "text/event-stream")


def test_an_exact_answer_has_heartbeats_on_request_and_continues_after_its_own_id(site):
    site.configure(exact=True, keep_alive=True, heartbeat=0.05)
    site.ask(events(silent_after("id: a\r\ndata: 1\r\n\r\ndata: 2\n\n"))).has(
        b"2\n\n: heartbeat\n\n"
    )
    site.stop()
    assert site.resume(headers={"Last-Event-ID": "a"}).end().raw.startswith(b"data: 2\n\n")


@pytest.mark.parametrize(
    "rest", ['data: {"a":', "data: [DONE]", "data: END", 'data: {"a":1}', "data: text\n"]
)
def test_only_a_body_that_ends_inside_its_data_fails(site, rest):
    raw = site.ask(events(["data: 1\n\n", rest])).end().raw
    assert (rest.encode() in raw, b"streamkeeper failed" in raw) == (
        (False, True) if rest[-1] == ":" else (True, False)
    )


def test_text_that_is_not_events_is_reported(site):
    tab = site.ask(events(silent_after("bare ", "tokens ")))
    site.stop()
    tab.end()
    assert [error.code for error in site.errors] == ["not_event_stream"]


@pytest.mark.parametrize(("status", "encoding"), [(200, "none"), (200, ""), (201, "Identity")])
def test_harmless_responses_are_kept_and_resumed_with_a_charset(site, status, encoding):
    response = events(["data: é\n\n"], status_code=status, headers={"Content-Encoding": encoding})
    first, again = site.ask(response).end(), site.resume().end()
    assert (first.status, first.raw) == (status, again.raw)
    assert again.response.headers["content-type"] == "text/event-stream; charset=utf-8"


@pytest.mark.parametrize(("body", "exact"), [(b'data: {\ndata: "a":1}', False), (b"data: {", True)])
def test_json_in_several_lines_and_an_exact_body_need_no_line_end(site, body, exact):
    assert (body in site.ask(events([body]), exact=exact).end().raw, site.errors) == (True, [])


def test_the_text_for_a_hook_lacks_a_last_event_that_another_client_has_stored(site):
    texts = []
    site.ask(
        events(silent_after("data: 1\n\n")), on_end=lambda end: texts.append(end.sync_text())
    ).has(b"data: 1")
    headers = {"content-type": "text/event-stream", "stream-closed": "true"}
    fetch(
        site.answers.url(site.name),
        "POST",
        headers,
        b": streamkeeper stopped\ndata: {}\n\ndata: [DONE]\n\n",
    )
    until(lambda: texts, "the hook")
    assert texts == ["data: 1\n\n"]


@pytest.mark.parametrize("format", [None, "plain"])
def test_an_exact_answer_that_is_stopped_before_it_has_a_type_breaks_unless_it_has_a_format(
    site, format
):
    async def handler(run):
        await site.answers.stop(site.name)
        await asyncio.sleep(600)

    site.configure(exact=True, format=format)
    for tab in (site.ask(handler), site.resume()):
        tab.thread.join(60)
        assert (tab.raw.startswith(b"event: abort"), tab.is_cut) == (True, not format)


def test_text_of_another_charset_is_refused(site):
    assert (
        site.ask(events([b"\xe9"], "text/plain; charset=latin-1")).status,
        site.resume().end().status,
    ) == (500, 204)


def test_a_body_breaks_only_after_its_last_text_had_time_to_arrive(answers, name):
    with answers.sync_writer(name, content_type="text/plain") as answer:
        answer.write("half")
        until(lambda: next(answers.sync_resume_body(name)) == b"half", "text")
        answers.sync_stop(name)
    started_at = time.monotonic()
    with pytest.raises(streamkeeper.IncompleteAnswer):
        list(answers.sync_resume_body(name))
    assert time.monotonic() - started_at >= 0.1
