"""Parts without I/O: cutting events, formats, names, options and signatures. And the server for
tests.
"""

import os
import random
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest

import streamkeeper
from kit import ROOT, fetch, until
from streamkeeper import AnswerError, Answers
from streamkeeper._answers.events import Splitter, detect, last_event

URL = "http://127.0.0.1:1/v1/stream"
KEY = "sk_0123456789ab_NHfdM_s9Ix34sXpQyFXVTBnryqNWgxUnDh6F1TQfTmk"


@pytest.mark.parametrize("line_end", [b"\n", b"\r\n", b"\r"])
def test_events_are_the_same_however_they_are_cut(line_end):
    text = "\ufeffdata: ü\ndata: 2\n\n\n\n: note\n\n\nevent: e\ndata: \u2028\n\ndata: last".encode()
    text = text.replace(b"\n", line_end)
    expected = [
        b"data: \xc3\xbc\ndata: 2\n\n",
        b": note\n\n",
        b"event: e\ndata: \xe2\x80\xa8\n\n",
        b"data: last\n\n",
    ]
    for seed in range(300):
        cuts = sorted(random.Random(seed).choices(range(len(text)), k=seed % 40))
        splitter = Splitter()
        pieces = [text[start:end] for start, end in zip([0, *cuts], [*cuts, None], strict=True)]
        assert [
            block for piece in pieces for block in splitter.feed(piece)
        ] + splitter.finish() == expected, seed


@pytest.mark.parametrize(
    ("data", "format", "begins"),
    [
        (
            '{"type":"start"}',
            "ai-sdk",
            'data: {"type":"abort","reason":"stopped"}\n\ndata: [DONE]\n\n',
        ),
        ('{"choices":[]}', "openai", 'event: error\ndata: {"type":"error","code":"stopped",'),
        ('{"type":"response.created"}', "openai", "event: error\n"),
        (
            '{"type":"message_start"}',
            "anthropic",
            'event: error\ndata: {"type":"error","error":{"type":"api_error"',
        ),
        (
            '{"type":"RUN_STARTED"}',
            "ag-ui",
            'data: {"type":"RUN_ERROR","message":"The answer was stopped.","code"',
        ),
        (
            '{"type":["start"]}',
            "plain",
            'event: abort\ndata: {"type":"abort","reason":"stopped"}\n\n',
        ),
        ("[" * 5000, "plain", "event: abort\n"),
    ],
    ids=lambda value: value[:20],
)
def test_the_last_event_has_the_format_of_the_first(data, format, begins):
    assert detect([b": note\n\n", b"retry: 1\n\n", f"data: {data}\n\n".encode()]) == format
    assert last_event("stopped", format).decode().startswith(f": streamkeeper stopped\n{begins}")


@pytest.mark.parametrize(
    "name",
    [
        "",
        "a//b",
        "a/../b",
        "/a",
        [],
        ["a/b"],
        ["a", "."],
        ["a", None],
        None,
        7.5,
        b"a",
        "\ud800",
        "ü" * 513,
    ],
    ids=ascii,
)
def test_a_name_cannot_leave_its_place(name):
    with pytest.raises(AnswerError) as raised:
        Answers(URL).url(name)
    assert raised.value.code == "invalid_name"


@pytest.mark.parametrize(
    "options",
    [
        {"url": "localhost:4437"},
        {"url": "http://user:hidden@localhost/v1/stream"},
        {"url": "http://localhost:port/v1/stream"},
        {"url": URL + "?a=b"},
        {"auth": "hidden\nkey"},
        {"headers": {"a b": "c"}},
        {"format": "other"},
        {"ttl": 0},
        {"ttl": 1.5},
        {"heartbeat": 0},
        {"heartbeat": 30},
        {"retry_timeout": float("nan")},
        {"start_timeout": "5"},
        {"on_error": None},
    ],
    ids=str,
)
def test_invalid_options_are_refused_without_showing_secrets(options):
    with pytest.raises(AnswerError) as raised:
        Answers(**{"url": URL, **options})
    assert (raised.value.code, "hidden" in str(raised.value)) == ("invalid_option", False)


def test_signing_refuses_what_cannot_work():
    for arguments in [
        (URL, "token", 60),
        (URL, KEY, float("inf")),
        (streamkeeper.sign(URL, KEY, timedelta(1)), KEY, 1),
    ]:
        with pytest.raises(AnswerError):
            streamkeeper.sign(*arguments)


@pytest.mark.parametrize("shaping", ["page-size=9", "epochs=true"])
def test_a_parameter_that_only_shapes_the_response_is_not_signed(shaping):
    expires = datetime(2100, 1, 1, tzinfo=UTC)
    signature = streamkeeper.sign(URL, KEY, expires).partition("ds-signature=")[2]
    assert streamkeeper.sign(f"{URL}?{shaping}", KEY, expires).endswith(signature)


def test_a_server_that_cannot_start_shows_why():
    with (
        pytest.raises(RuntimeError, match="--no-such-flag"),
        streamkeeper.TestServer("--no-such-flag"),
    ):
        pass


def test_a_server_for_tests_ends_with_a_process_that_is_killed(tmp_path):
    code = (
        "import os, streamkeeper as s; t = s.TestServer(); t.start(); "
        "print(t.url, flush=True); os.kill(os.getpid(), 9)"
    )
    environment = {**os.environ, "PYTHONPATH": str(ROOT / "sdk/python"), "TMPDIR": str(tmp_path)}
    url = subprocess.run(
        [sys.executable, "-c", code], env=environment, stdout=subprocess.PIPE, text=True
    ).stdout.strip()

    def is_gone():
        try:
            fetch(url)
        except ConnectionError:
            return not any(tmp_path.iterdir())

    until(is_gone, "end of the server")
