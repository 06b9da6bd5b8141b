"""A replay compares the messages that it skips with the stored ones."""

import random
import zlib

import httpx
import pytest

from kit import SEED
from streamkeeper.streams import StreamError, open_writer
from streamkeeper.streams._writer.notes import Progress, parse_note

TEXT = {"content_type": "text/plain", "name": "job"}


@pytest.fixture
def url(server, name):
    return f"{server.url}/{name}"


def run_job(url, messages, replay=True, close=False):
    """Returns the code of its error."""
    try:
        with open_writer(url, replay=replay, close=close, **TEXT) as writer:
            for message in messages:
                writer.append(message)
    except StreamError as error:
        assert 'replay="unchecked"' in str(error) and "another `name`" in str(error)
        return error.code


def note_of(url):
    claim = {"claim": "true", "id": "job", "epoch": "0", "seq": "0"}
    headers = {f"producer-{name}": value for name, value in claim.items()}
    return httpx.post(url, headers=headers, verify=False).headers["producer-note"]


def test_generated_runs_store_only_what_continues_the_stored_messages(url):
    generator = random.Random(SEED)
    stored = []
    for _ in range(30):
        messages = stored[: generator.choice([len(stored), generator.randint(0, len(stored))])]
        messages += generator.choices(["", "a", "b", "ab", "é"], k=generator.randint(0, 3))
        is_other = len(messages) >= len(stored) and messages[: len(stored)] != stored
        assert run_job(url, messages) == ("other_input" if is_other else None)
        if not is_other:
            stored += messages[len(stored) :]
    assert httpx.get(url).text == "".join(stored)
    whole = b"".join(len(it).to_bytes(8, "little") + it for it in map(str.encode, stored))
    assert note_of(url) == f"{len(stored)}:crc32-{zlib.crc32(whole):08x}"


def test_too_few_messages_fail_only_close(url):
    run_job(url, "ab")
    assert (run_job(url, "a"), run_job(url, "a", close=True)) == (None, "other_input")
    assert "stream-closed" not in httpx.head(url).headers
    assert run_job(url, "ab", close=True) is None


def test_a_note_without_a_digest_continues_without_the_comparison(url):
    assert run_job(url, "a") is None
    assert (run_job(url, "xb", replay="unchecked"), note_of(url)) == (None, "2")
    assert [run_job(url, messages) for messages in ("xyc", "abcd")] == [None, "other_input"]
    assert (run_job(url, "d", replay=False), note_of(url)) == (None, "4")
    assert httpx.get(url).text == "abcd"


def test_the_count_of_each_language_is_read():
    notes = ["2", "2:aa900a53", "2:crc32-aa900a53", "finished"]
    expected = [Progress(2), Progress(2), Progress(2, 0xAA900A53), None]
    assert [parse_note(note, None) for note in notes] == expected
