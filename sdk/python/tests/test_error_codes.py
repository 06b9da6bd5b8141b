"""The package follows `sdk/cases/error-codes.json`: an unknown outcome is never a refusal."""

import json

import pytest

from gateway import Gateway
from kit import ROOT
from streamkeeper import AnswerError, Answers

CODES = json.loads((ROOT / "sdk/cases/error-codes.json").read_bytes())["codes"]
FUTURE = {"status": 503, "code": "of_a_later_version", "written": "unknown"}
UNKNOWN = [row for row in [*CODES, FUTURE] if row["written"] == "unknown"]


def write(url, name, **options):
    with Answers(url, **options).sync_writer(name) as answer:
        answer.send(1)


def test_only_an_error_that_has_written_nothing_is_a_refusal(server, name):
    with Gateway(server.url) as gateway:
        for row in [*CODES, FUTURE]:
            gateway.fault = lambda _, row=row: row
            with pytest.raises(AnswerError) as raised:
                write(gateway.url, name, start_timeout=0)
            allowed = ["unavailable", "refused"] if row["written"] == "no" else ["unavailable"]
            assert raised.value.code in allowed, row
            assert raised.value.status == row["status"]


@pytest.mark.parametrize("row", UNKNOWN, ids=lambda row: row["code"])
def test_a_request_with_an_unknown_outcome_is_repeated(server, answers, name, row):
    with Gateway(server.url, lambda _: row if len(gateway.requests) % 2 else None) as gateway:
        write(gateway.url, name)
    assert b"".join(answers.sync_resume_body(name)).count(b"data: 1\n") == 1
