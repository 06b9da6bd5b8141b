"""STREAM_AUTH belongs to the server of STREAM_URL."""

import json
import subprocess

import pytest

import streamkeeper
from kit import ROOT
from streamkeeper import AnswerError, Answers
from streamkeeper.chats import Chats


@pytest.mark.parametrize("case", json.loads((ROOT / "sdk/cases/keys.json").read_bytes()))
def test_the_shared_cases_pass(case, monkeypatch):
    monkeypatch.setenv("STREAM_URL", case["STREAM_URL"])
    monkeypatch.setenv("STREAM_AUTH", "variable")
    headers = Answers(case.get("url"), auth=case.get("auth"))._options.headers
    assert headers.get("authorization") == (case["sent"] and f"Bearer {case['sent']}")


def test_another_server_does_not_receive_the_key_and_its_401_says_why(tmp_path, monkeypatch):
    keys = ["--keys", str(tmp_path / "keys.json")]
    command = [streamkeeper.binary_path(), "key", "create", *keys, "--grant", "*:*"]
    key = subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    monkeypatch.setenv("STREAM_AUTH", key)
    with streamkeeper.TestServer(*keys) as server:
        monkeypatch.setenv("STREAM_URL", server.url)
        assert Answers().sync_status("missing") is None

        # The server would accept the key, so a 401 shows that it has not received it.
        monkeypatch.setenv("STREAM_URL", "http://127.0.0.1:1/v1/stream")
        other = Answers(server.url)
        for call in (other.sync_status, Chats(other).sync_load):
            with pytest.raises(AnswerError, match=r"401 .*STREAM_AUTH was not sent.*STREAM_URL"):
                call(["ada", "missing"])

        assert Answers(server.url, auth=key).sync_status("missing") is None
        with pytest.raises(AnswerError, match="to a valid key"):
            Answers(server.url, headers={"Authorization": "Bearer wrong"}).sync_status("missing")
