"""Finds the answer among the messages of a graph's state, and converts it to steps. No I/O."""

from __future__ import annotations

import copy
import importlib
import re
import typing
from collections.abc import Iterator, Sequence
from typing import Any

from ..chats._json import member
from . import _chunks as chunks
from ._chunks import Chunk, Part
from ._reasoning import reasoning_in
from ._steps import Step

Approvals = dict[tuple[str | None, str], Part]
"""The user's decisions, by the ids of the model's message and of its call."""

_PROMPT_ID = re.compile(r"chat-(\d+)(-user)?")

_CONVERTED_BLOCKS = ("text", "tool_call", "tool_call_chunk", "invalid_tool_call")

_NOT_BLOCKED = (None, 0, "BLOCK_REASON_UNSPECIFIED", "BLOCKED_REASON_UNSPECIFIED")


def graph_input(prompt: list[Part], graph: Any) -> list[Any]:
    """The prompt with ids that mark it as history, in the form that the state declares.

    `add_messages` converts dictionaries to message objects, but other reducers do not.
    """
    messages = [
        {**message, "id": f"chat-{index}-user" if message["role"] == "user" else f"chat-{index}"}
        for index, message in enumerate(prompt)
    ]
    declared = getattr(getattr(graph, "channels", {}).get("messages"), "typ", None)
    return as_objects(messages) if _names_message_class(declared) else messages


def _names_message_class(annotation: object) -> bool:
    base = importlib.import_module("langchain_core.messages").BaseMessage
    is_message = base in getattr(annotation, "__mro__", ())
    return is_message or any(map(_names_message_class, typing.get_args(annotation)))


def as_objects(messages: Any) -> list[Any]:
    """LangChain's message objects for any form of messages."""
    convert = importlib.import_module("langchain_core.messages").convert_to_messages
    return list(convert(messages if isinstance(messages, (list, tuple)) else [messages]))


def answer_of(messages: list[Any], question: object) -> list[Any]:
    """The messages after the history. `question` is the content of the user's last message."""
    answer = []
    by_id: dict[str, Any] = {}
    for message in messages[_end_of_history(messages, question) :]:
        # With `operator.add`, a subgraph appends all messages that it has received again.
        if _prompt_index(message) < 0 and by_id.get(message.id) != message:
            answer.append(message)
        if message.id:
            by_id[message.id] = message
    return answer


def _end_of_history(messages: list[Any], question: object) -> int:
    indexes = [_prompt_index(message) for message in messages]
    if (newest := max(indexes, default=-1)) >= 0:
        return indexes.index(newest) + 1
    # A node may have rebuilt the history without its ids.
    ends = (
        index + 1
        for index, message in enumerate(messages)
        if message.type == "human" and message.content == question
    )
    return max(ends, default=0)


def _prompt_index(message: Any) -> int:
    """The place of a message in the prompt, or -1 if the graph has added it."""
    match = _PROMPT_ID.fullmatch(message.id or "")
    # A guard may replace the question by its refusal.
    return int(match[1]) if match and not (match[2] and _is_from_model(message)) else -1


def texts_in(value: Any) -> Iterator[str]:
    """The strings and the texts of messages in a member of the state."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, (dict, list, tuple)):
        for each in value.values() if isinstance(value, dict) else value:
            yield from texts_in(each)
    elif isinstance(value, importlib.import_module("langchain_core.messages").BaseMessage):
        yield str(value.text)


def finish_reason_of(answer: list[Any]) -> object:
    """The provider's reason for the end of the model's last message."""
    written = list(filter(_is_from_model, answer))
    metadata = written[-1].response_metadata if written else {}
    # If Gemini blocks a prompt, it returns no candidate, and so no finish reason.
    if member(metadata.get("prompt_feedback"), "block_reason") not in _NOT_BLOCKED:
        return "content_filter"
    if written and _has_broken_off(written[-1]):
        return "error"
    # Anthropic and OpenAI's Responses API have their own members.
    incomplete = member(metadata.get("incomplete_details"), "reason")
    reason = metadata.get("finish_reason") or metadata.get("stop_reason") or incomplete
    # OpenRouter sends the reason twice, and LangChain joins both, as in `errorerror`.
    return re.sub(r"^(\w+?)\1+$", r"\1", reason) if isinstance(reason, str) else reason


def _has_broken_off(message: Any) -> bool:
    """`ChatOpenAI` accepts a stream that ends with neither a finish reason nor its usage."""
    metadata = message.response_metadata
    # The Responses API reports a `status` instead of a reason.
    has_ended = "finish_reason" in metadata or "status" in metadata
    has_usage = member(message.usage_metadata, "output_tokens")
    return metadata.get("model_provider") == "openai" and not has_ended and not has_usage


def _is_from_model(message: Any) -> bool:
    return message.type in ("ai", "AIMessageChunk")


def _calls(message: Any) -> list[Part]:
    return [*message.tool_calls, *message.invalid_tool_calls]


def approvals_of(answer: list[Any], stored_calls: Sequence[Part]) -> Approvals:
    """Matches the calls of a resumed graph with the last calls of the chat's message."""
    keys = [(it.id, call["id"]) for it in filter(_is_from_model, answer) for call in _calls(it)]
    return {
        key: call["approval"]
        for key, call in zip(reversed(keys), reversed(stored_calls))
        if key[1] == call["toolCallId"] and "approved" in call.get("approval", {})
    }


def reasoning_of(message: Any) -> str:
    """The readable reasoning in a message of the model, or in a chunk of one."""
    text = "".join(reasoning_in(block) or "" for block in _blocks(message))
    # LangChain overlooks this member if the provider's class extends `ChatOpenAI`.
    extra = message.additional_kwargs.get("reasoning_content")
    return text or (extra if isinstance(extra, str) else "")


def omitted_kinds(answer: list[Any]) -> set[str]:
    """The types of the model's blocks that no step contains."""
    return {
        str(member(block, "type"))
        for message in filter(_is_from_model, answer)
        for block in _blocks(message)
        if member(block, "type") not in _CONVERTED_BLOCKS
        and not _is_image(block)
        and reasoning_in(block) is None
    }


def _blocks(message: Any) -> list[Any]:
    """LangChain wraps the blocks that it does not know."""
    blocks = message.content_blocks
    return [it.get("value") if it["type"] == "non_standard" else it for it in blocks]


def _is_image(block: object) -> bool:
    return member(block, "type") == "image" and bool(
        member(block, "url") or member(block, "base64")
    )


def steps_of(answer: list[Any], approvals: Approvals, *, with_reasoning: bool) -> list[Step]:
    """One step for each message of the model, even for an empty one."""
    steps = []
    callers: dict[str, tuple[Step, Part | None]] = {}
    for message in answer:
        if _is_from_model(message):
            texts = [str(message.text)] if message.text else []
            # A later node may change the message in place.
            attachments = copy.deepcopy(list(_attachments(message, approvals)))
            reasoning = reasoning_of(message) if with_reasoning else ""
            step = Step(texts, attachments, reasoning=reasoning)
            callers.update((id, (step, approvals.get((message.id, id)))) for id in step.call_ids())
            steps.append(step)
        elif message.type == "tool" and message.tool_call_id in callers:
            step, approval = callers[message.tool_call_id]
            step.results[message.tool_call_id] = _result(message, approval)
    return steps


def _attachments(message: Any, approvals: Approvals) -> Iterator[Chunk]:
    yield from map(_file, filter(_is_image, message.content_blocks))
    for call in _calls(message):
        yield chunks.tool_call(call["id"], call["name"], call["args"])
        if approval := approvals.get((message.id, call["id"])):
            yield chunks.approval_request(call["id"], approval["id"])
            yield chunks.approval_response(approval)


def _file(image: Part) -> Chunk:
    media_type = image.get("mime_type", "image/png")
    url = image.get("url") or f"data:{media_type};base64,{image['base64']}"
    return {"type": "file", "mediaType": media_type, "url": url}


def _result(message: Any, approval: Part | None) -> Chunk:
    id = message.tool_call_id
    if approval and not approval["approved"]:
        return chunks.tool_denial(id)
    if message.status == "error":
        return chunks.tool_error(id, message.text)
    return chunks.tool_output(id, copy.deepcopy(message.content))
