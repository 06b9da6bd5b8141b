"""Tool calls in messages of the AI SDK, and the answers that a browser gives to them."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any

from ..._answers.untrusted import problem_of_result
from .._errors import invalid, stale
from .._json import Members, are_texts, is_equal, member, merge, pick


def parts_of(message: object) -> list[Members]:
    """The parts of a message; none if it has another form."""
    parts = member(message, "parts")
    return (
        parts if isinstance(parts, list) and all(isinstance(part, dict) for part in parts) else []
    )


def is_call(part: Members) -> bool:
    """Whether a part is a tool call."""
    kind = str(part.get("type"))
    return (kind.startswith("tool-") or kind == "dynamic-tool") and are_texts(
        part.get("toolCallId")
    )


def last_step(parts: list[Members]) -> list[Members]:
    """The parts after the last `step-start`."""
    starts = (index + 1 for index, part in enumerate(parts) if part.get("type") == "step-start")
    return parts[max(starts, default=0) :]


def needs_approval(call: Members) -> bool:
    """Whether a call waits for the user's decision."""
    return call.get("state") == "approval-requested"


def is_approved(call: Members) -> bool:
    """Whether a call is approved, and has no result yet."""
    is_responded = call.get("state") == "approval-responded"
    return is_responded and member(call.get("approval"), "approved") is True


def needs_answer(part: Members) -> bool:
    """Whether a continuation must wait for the browser's answer to a part."""
    return _is_open_call(part) and not is_approved(part)


def check_results(message: object, given: list[Any], browser_tools: Collection[str]) -> None:
    """Refuses each result for an open call, unless its tool runs in the browser.

    `given` has the answers of a request, which may be malformed. Stored answers have passed this
    check already.
    """
    answers = [answer for answer in given if isinstance(answer, dict)]
    ids = [it.get("toolCallId") for it in answers if _plain_result(it) or _result_of(it)]
    for call in filter(_is_open_call, parts_of(message)):
        if call["toolCallId"] in ids and (problem := problem_of_result(call, browser_tools)):
            raise invalid(problem)


def answer_calls(
    parts: list[Members], answers: list[Any], otherwise: Callable[[Members], Members]
) -> list[Members]:
    """Applies answers to their calls, and passes the other parts through `otherwise`."""
    matched = _match_calls(parts, answers)
    return [
        _answered(part, matched[index]) if index in matched else otherwise(part)
        for index, part in enumerate(parts)
    ]


def collect_answers(
    parts: list[Members], pending: list[Members], given: list[Any]
) -> list[Members]:
    """Adds answers to the pending ones. Each contains only the members that took effect."""
    collected = {answer["toolCallId"]: answer for answer in pending}
    for index, answer in _match_calls(parts, given).items():
        call = parts[index]
        id = call["toolCallId"]
        combined = _combine(collected[id], answer) if id in collected else answer
        has_result = _answered(call, combined)["state"] != "approval-responded"
        members = _plain_result(combined)
        if needs_approval(call):
            result = {"result": _result_of(combined)} if has_result else {}
            members = {**pick(combined, "approved", "reason"), **result}
        collected[id] = {"toolCallId": id, **members}
    return list(collected.values())


def _match_calls(parts: list[Members], answers: list[Any]) -> dict[int, Members]:
    """The answers by the index of their open call."""
    waiting = [index for index, part in enumerate(parts) if _is_open_call(part)]
    matched: dict[int, Members] = {}
    for answer in answers:
        id = member(answer, "toolCallId")
        if not are_texts(id):
            raise invalid("each answer must have a `toolCallId`")
        index = next((index for index in waiting if parts[index]["toolCallId"] == id), None)
        if index is None:
            raise stale()
        if index in matched:
            raise invalid("a call has two answers")
        matched[index] = answer
    return matched


def _combine(first: Members, second: Members) -> Members:
    """A denial and a result are final. An approval can be withdrawn until it has been used."""
    is_denial = second.get("approved") is False
    if first.get("approved") is False:
        if not is_denial:
            raise stale()
        return first
    if not _result_of(first):
        return second if is_denial else {**first, "result": _result_of(second)}
    if is_denial or (_result_of(second) and not is_equal(_result_of(first), _result_of(second))):
        raise stale()
    return first


def _answered(call: Members, answer: Members) -> Members:
    """An answer may approve a call, give its result, or do both."""
    result = _result_of(answer) if needs_approval(call) else _plain_result(answer)
    if needs_approval(call):
        is_decision = isinstance(answer.get("approved"), bool)
        if not is_decision or not are_texts(member(answer, "reason", "")):
            raise invalid(
                "an approval must have `approved` as a boolean, and may have `reason` as text"
            )
        approval = merge(call.get("approval"), pick(answer, "approved", "reason"))
        responded = {**call, "state": "approval-responded", "approval": approval}
        return _answered(responded, result) if result and _needs_result(responded) else responded
    if not result:
        raise invalid("a result must have `output` or `errorText`")
    return {**call, "state": "output-available" if "output" in result else "output-error", **result}


def _result_of(answer: Members) -> Members:
    """An approval contains the result in a member of its own."""
    result = answer.get("result") if "approved" in answer else answer
    return _plain_result(result) if isinstance(result, dict) else {}


def _plain_result(answer: Members) -> Members:
    if are_texts(answer.get("errorText")):
        return {"errorText": answer["errorText"]}
    return {"output": answer["output"]} if "output" in answer else {}


def _needs_result(call: Members) -> bool:
    is_ready = call.get("state") == "input-available" or is_approved(call)
    return is_ready and not call.get("providerExecuted")


def _is_open_call(part: Members) -> bool:
    return is_call(part) and (needs_approval(part) or _needs_result(part))
