"""Reduces each message that `merge_question` takes from a page to what a page may write.

The npm package's accept.ts has the same rules. No I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from .errors import AnswerError
from .options import require
from .unsaved import Message, counterparts, is_same
from .untrusted import PART_RULE, Members, any_parts, members_of, problem_of_result, question_part

_QUESTION_MEMBERS = ("id", "role", "metadata", "content", "parts")
"""Any other member, such as `providerOptions`, could replace the role in a request to the model."""


class Context(NamedTuple):
    """The facts that decide what a request may write."""

    stored: Sequence[Message]
    browser_tools: Collection[str]
    is_continuation: bool
    """Whether the model will continue the last answer."""


def accepted(message: Message, context: Context) -> Message:
    """The form in which a page's message is stored. Raises if a page must not write it."""
    old = next((it for it in context.stored if it.get("id") == message["id"]), None)
    role = message.get("role")
    require(not old or old.get("role") == role, "a page cannot change the role of a message")
    if role == "user":
        return _accepted_question(message, context.stored)
    if role == "assistant":
        if old and _text_of(old) == _text_of(message):
            return _with_responses(old, message, context)
        return _unverified(message)
    if old and is_same(old, message):
        return old
    raise AnswerError(
        "invalid_option",
        "a page can write only messages with the role `user` or `assistant`. "
        "Add a `system` message in your route",
    )


def _accepted_question(message: Message, stored: Sequence[Message]) -> Message:
    # The blocks of a provider's own format include the results of tools.
    require(
        isinstance(message.get("content"), (str, type(None))),
        "the `content` of a question must be text. Send files as `parts`",
    )
    question = {name: value for name, value in message.items() if name in _QUESTION_MEMBERS}
    if message.get("parts") is None:
        return question
    parts = [question_part(part, stored) for part in any_parts(message)]
    require(isinstance(message["parts"], list) and None not in parts, PART_RULE)
    return {**question, "parts": parts}


def _texts_of(message: Message) -> list[str]:
    parts = map(members_of, any_parts(message))
    texts = (part.get("text") for part in parts if part.get("type") == "text")
    return [text for text in texts if isinstance(text, str)]


def _text_of(message: Message) -> str:
    content = message.get("content")
    return (content if isinstance(content, str) else "") + "".join(_texts_of(message))


def _unverified(copy: Message) -> Message:
    """The text of an answer that the route has not saved, or that the page has changed.

    Pages show it, and prompts quote it in the user's name.
    """
    answer = {"id": copy["id"], "role": "assistant"}
    if isinstance(copy.get("content"), str):
        answer["content"] = copy["content"]
    if isinstance(copy.get("parts"), list):
        answer["parts"] = [{"type": "text", "text": text} for text in _texts_of(copy)]
    is_partial = members_of(copy.get("metadata")).get("isPartial")
    if is_partial is None:
        is_partial = any(members_of(part).get("state") == "streaming" for part in any_parts(copy))
    return {**answer, "metadata": {"isPartial": is_partial is True, "isUnverified": True}}


def _with_responses(answer: Message, copy: Message, context: Context) -> Message:
    """The stored answer with the page's approvals and tool results, and no more of its copy."""
    pairs = counterparts(answer, copy)
    parts = [_responded(part, own, context) if own else part for part, own in pairs]
    return {**answer, "parts": parts} if parts else answer


def _responded(call: Members, own: Members, context: Context) -> Members:
    """`call` is stored, and `own` is the page's copy of it."""
    state = call.get("state")
    decided = _with_decision(call, own) if state == "approval-requested" else call
    is_responded = decided.get("state") == "approval-responded"
    is_approved = is_responded and members_of(decided.get("approval")).get("approved") is True
    needs_result = not call.get("providerExecuted") and (is_approved or state == "input-available")
    if not needs_result or not (result := _result_of(own)):
        return decided
    if not (problem := problem_of_result(call, context.browser_tools)):
        return {**decided, **result}
    # An honest page has the result of a server's tool if its user asks during the continuation.
    require(state == "approval-responded" and not context.is_continuation, problem)
    return call


def _with_decision(call: Members, own: Members) -> Members:
    given = members_of(own.get("approval"))
    if not isinstance(given.get("approved"), bool):
        return call
    approval = {**members_of(call.get("approval")), "approved": given["approved"]}
    if isinstance(given.get("reason"), str):
        approval["reason"] = given["reason"]
    return {**call, "state": "approval-responded", "approval": approval}


def _result_of(own: Members) -> Members:
    state = own.get("state")
    if state == "output-available":
        return {"state": state, "output": own.get("output")}
    if state != "output-error":
        return {}
    text = own.get("errorText")
    return {"state": state, "errorText": text if isinstance(text, str) else ""}
