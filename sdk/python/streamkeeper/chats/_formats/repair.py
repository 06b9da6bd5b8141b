"""Unfinished answers of the AI SDK.

The stored message keeps all that the user has seen. The model receives a copy without the parts
that providers refuse.
"""

from __future__ import annotations

from collections.abc import Collection

from ..._answers.untrusted import tool_name
from .._json import Members, member, merge, omit, pick, serialize
from .._types import Ending, Message
from .calls import is_approved, is_call, needs_approval, parts_of
from .marks import is_partial
from .partial_json import parse_partial_object

NOT_APPROVED = "The call was not approved."
_DID_NOT_RUN = "The call was interrupted. The tool did not run."
_MAY_HAVE_RUN = "The call was interrupted. The tool may have run."
_REFERENCES = ("itemId", "reasoningEncryptedContent")
"""Members by which a request refers to an item that the provider has stored."""
_INTERRUPTED = {"streamkeeper": {"interrupted": True}}
"""Marks the last preliminary output of a tool. The SDK's schemas allow no member of our own."""


def close_part(part: Members) -> Members:
    """Closes an open part, because models refuse a history with open calls."""
    state = part.get("state")
    if not is_call(part):
        return {**part, "state": "done"} if state == "streaming" else part
    if state == "input-streaming":
        failure = {"state": "output-error", "errorText": _DID_NOT_RUN}
        return {**omit(part, "rawInput", "inputEncoding"), "input": _input_so_far(part), **failure}
    if state == "input-available" or is_approved(part):
        return {"input": {}, **part, "state": "output-error", "errorText": _MAY_HAVE_RUN}
    if part.get("preliminary"):
        metadata = merge(part.get("resultProviderMetadata"), _INTERRUPTED)
        return {**omit(part, "preliminary"), "resultProviderMetadata": metadata}
    if needs_approval(part):
        denial = {"approved": False, "reason": NOT_APPROVED}
        return {**part, "state": "output-denied", "approval": merge(part.get("approval"), denial)}
    return {**part, "state": "output-denied"} if state == "approval-responded" else part


def close_unstarted(message: Message, stored: Message, browser_tools: Collection[str]) -> Message:
    """Closes the calls whose approval no run has used. Only a browser's tool can start without a
    run. `stored` is the same message without these approvals.
    """
    if message is stored:
        return message
    parts = [
        {"input": {}, **part, "state": "output-error", "errorText": _DID_NOT_RUN}
        if is_approved(part) and needs_approval(before) and tool_name(part) not in browser_tools
        else part
        for part, before in zip(parts_of(message), parts_of(stored), strict=True)
    ]
    return {**message, "parts": parts}


def repair_parts(parts: list[Members]) -> list[Members]:
    """Closes all parts.

    OpenAI refuses a reference to an unfinished item, and to reasoning without the item that
    followed it, so these lose their references.
    """
    repaired = []
    is_next_finished = False
    for part in reversed(parts):
        kind = part.get("type")
        is_dangling = _is_unfinished(part) or (kind == "reasoning" and not is_next_finished)
        repaired.append(close_part(_without_references(part) if is_dangling else part))
        if kind == "step-start":
            is_next_finished = False
        elif _is_output(part):
            is_next_finished = not _is_unfinished(part)
    return repaired[::-1]


def is_content(part: Members) -> bool:
    """Whether a part is a result for the user, and not only the preparation of one."""
    if part.get("type") == "text":
        return bool(str(part.get("text")).strip())
    if not is_call(part):
        return part.get("type") == "file"
    has_input = part.get("state") != "input-streaming" or bool(part.get("rawInput"))
    return has_input and not part.get("providerExecuted")


def _content_of(message: Message) -> list[object]:
    content = filter(is_content, parts_of(message))
    return [part.get("text") or part.get("toolCallId") or part.get("url") for part in content]


def mark_end(message: Message, how: Ending, base: Message | None) -> Message:
    """Corrects the marks of `mark_ending`, which knows neither of a stop nor of earlier runs.

    `base` is the message that the run has continued.
    """
    metadata = message.get("metadata")
    if not isinstance(metadata, dict):
        return message
    if base and is_partial(base.get("metadata")):
        metadata = omit(metadata, "isStopped")
        # An agent may report a normal end without having called its model.
        if not is_partial(metadata) and _content_of(base) == _content_of(message):
            marks = pick(base["metadata"], "isPartial", "finishReason")
            metadata = {**omit(metadata, "finishReason"), **marks}
    if how == "stopped" and is_partial(metadata):
        metadata = {**metadata, "isStopped": True}
    return {**message, "metadata": metadata}


def parts_for_model(parts: list[Members]) -> list[Members]:
    """The parts of an answer that providers accept.

    They accept neither a result that they have not written for a tool of their own, nor a step that
    ends with reasoning or blank text.
    """
    kept = []
    is_step_end = True
    for part in reversed(parts):
        kind = part.get("type")
        if part.get("providerExecuted") and part.get("errorText") in (_DID_NOT_RUN, _MAY_HAVE_RUN):
            continue
        if kind == "step-start":
            is_step_end = True
        elif is_step_end and (kind == "reasoning" or is_blank(part)):
            continue
        elif _is_output(part):
            is_step_end = False
        own = member(part.get("resultProviderMetadata"), "streamkeeper")
        kept.append(_as_failure(part) if member(own, "interrupted") else part)
    return [] if all(part.get("type") in ("step-start", "custom") for part in kept) else kept[::-1]


def _is_output(part: Members) -> bool:
    return part.get("type") in ("text", "file") or is_call(part)


def _is_unfinished(part: Members) -> bool:
    """Whether the provider has not completed a part."""
    state = part.get("state")
    is_running = state == "input-available" and bool(part.get("providerExecuted"))
    return is_running or state in ("streaming", "input-streaming")


def is_blank(part: Members) -> bool:
    """Google sends the signature of its reasoning in an empty text."""
    if part.get("type") != "text" or is_content(part):
        return False
    metadata = part.get("providerMetadata")
    providers = metadata.values() if isinstance(metadata, dict) else ()
    return not any(member(members, "thoughtSignature") for members in providers)


def _input_so_far(call: Members) -> object:
    raw = call.get("rawInput")
    if not isinstance(raw, str):
        return member(call, "input", {})
    return raw if call.get("inputEncoding") == "text" else parse_partial_object(raw)


def _without_references(part: Members) -> Members:
    name = "callProviderMetadata" if is_call(part) else "providerMetadata"
    if not isinstance(part.get(name), dict):
        return part
    providers = {
        provider: omit(members, *_REFERENCES) if isinstance(members, dict) else members
        for provider, members in part[name].items()
    }
    return {**part, name: providers}


def _as_failure(call: Members) -> Members:
    """The model must not take a preliminary output for the result."""
    output = serialize(call.get("output")).decode()
    return {
        **omit(call, "output", "resultProviderMetadata"),
        "state": "output-error",
        "errorText": f"{_MAY_HAVE_RUN} Its last output was: {output}",
    }
