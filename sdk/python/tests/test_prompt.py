"""`to_prompt` with the cases that the npm package passes too, and `mark_ending`."""

import asyncio
import copy
import json
import math

import httpx
import pytest
from langchain_core.exceptions import ContextOverflowError

from kit import ROOT
from streamkeeper import AnswerError
from streamkeeper.chats._metadata import metadata_of
from streamkeeper.convert import mark_ending, to_prompt

CASES = json.loads((ROOT / "sdk/cases/prompts.json").read_text())
ERRORS = json.loads((ROOT / "sdk/cases/provider-errors.json").read_text())


def measure(message):
    return sum(len(part["text"]) for part in message["parts"])


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_a_shared_case(case):
    messages = copy.deepcopy(case["messages"])
    try:
        result = {"expect": to_prompt(messages, budget=case.get("budget"), measure=measure)}
    except AnswerError as error:
        result = {"error": error.code}
    assert result == {name: case[name] for name in ("expect", "error") if name in case}
    assert messages == case["messages"]


@pytest.mark.parametrize("wrong", [None, lambda _: None, lambda _: math.nan])
def test_a_budget_needs_a_measure_that_returns_sizes(wrong):
    with pytest.raises(AnswerError, match="measure"):
        to_prompt([{"role": "user", "content": "Hi"}], budget=5, measure=wrong)


class ProviderError(Exception):
    def __init__(self, status_code):
        super().__init__("a secret")
        self.status_code = status_code


DELTA = {"type": "text-delta"}


def finish(reason):
    return {"type": "finish", "finishReason": reason}


@pytest.mark.parametrize(
    ("events", "is_partial", "reason"),
    [
        ([DELTA, finish("stop")], False, "stop"),
        ([DELTA], True, None),
        ([DELTA, finish("length")], True, "length"),
        ([DELTA, finish("content-filter")], True, "content-filter"),
        ([finish("content-filter")], True, "refused"),
        ([{"type": "error", "errorText": "Too many steps."}], True, "error"),
        *(([ProviderError(status)], True, "refused") for status in (400, 413, 415, 422)),
        *(([ProviderError(status)], True, "error") for status in (401, 404, 429, 500, None)),
    ],
)
def test_the_metadata_names_the_ending(events, is_partial, reason):
    async def answer():
        for event in [{"type": "start"}, *events]:
            if isinstance(event, Exception):
                raise event
            yield event

    async def read():
        try:
            async for chunk in mark_ending(answer()):
                chunks.append(chunk)
        except ProviderError as error:
            return error

    chunks = []
    raised = asyncio.run(read())
    assert raised is (events[-1] if isinstance(events[-1], Exception) else None)
    metadata = metadata_of(chunks)
    assert (metadata["isPartial"], metadata.get("finishReason")) == (is_partial, reason)
    assert "secret" not in str(chunks)


def error_with(**members):
    error = Exception()
    for name, value in members.items():
        setattr(error, name.replace("statusCode", "status_code"), value)
    return error


def marks_after(error, *output):
    async def answer():
        for chunk in output:
            yield chunk
        raise error

    async def read():
        async for chunk in mark_ending(answer()):
            chunks.append(chunk)

    chunks = []
    with pytest.raises(type(error)):
        asyncio.run(read())
    return metadata_of(chunks)


@pytest.mark.parametrize("case", ERRORS, ids=lambda case: case["name"])
def test_the_marks_of_a_shared_error(case):
    error = error_with(**case["members"])
    assert marks_after(error) == marks_after(error_with(__cause__=error)) == case["marks"]
    assert "isUnexplained" not in marks_after(error, DELTA)


@pytest.mark.parametrize(
    ("error", "reason", "is_unexplained"),
    [
        (type("OwnOverflow", (ContextOverflowError,), {})(), "refused", False),
        (error_with(status_code=200, body={"error": {"type": "overloaded_error"}}), "error", False),
        (error_with(response=httpx.Response(429)), "error", False),
        (error_with(response={"ResponseMetadata": {"HTTPStatusCode": 503}}), "error", False),
        (error_with(response=httpx.Response(400)), "error", True),
    ],
)
def test_the_marks_of_an_error_that_only_python_has(error, reason, is_unexplained):
    marks = marks_after(error)
    assert (marks["finishReason"], "isUnexplained" in marks) == (reason, is_unexplained)
