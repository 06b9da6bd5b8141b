"""Converts the stored messages of a chat to a prompt. No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from .._answers.options import require
from .._answers.untrusted import tool_name
from ..chats import Message
from ..chats._formats.calls import parts_of
from ..chats._json import member, omit
from ..chats._quotes import DECLINED, with_quotes, without_label
from ._chunks import Chunk, Part
from ._files import MEDIA_TYPES, file_block, file_note
from ._messages import NO_ANSWER, NO_QUESTION
from ._reasoning import REASONING_BLOCKS

_PROVIDER = "chatCompletions"
"""The key in a part's provider metadata for the members that a provider wants back."""
_METADATA = ("providerMetadata", "callProviderMetadata", "resultProviderMetadata")


def to_openai(
    messages: Sequence[Message], *, media_types: Collection[str] = MEDIA_TYPES
) -> list[Any]:
    """Returns the messages in the form of OpenAI's Chat Completions, which LangChain also accepts.

    Text, tool calls with their results, and the user's images and PDF files are converted. A file
    whose type is not in `media_types` becomes a note with its name. Reasoning parts, sources, data
    and the model's files are left out. The provider's own members that `openai_answer` has stored,
    such as `reasoning_content`, return to their places.

    A PDF file needs a `data:` URL. A question without content, or a removed question before a tool
    call, becomes a note that the user has written nothing.
    """
    prompt: list[Any] = []
    for message in convert_messages(messages, media_types):
        # Gemini accepts a call only after a question or a result. The user may have removed that.
        if "tool_calls" in message and (not prompt or prompt[-1]["role"] not in ("user", "tool")):
            prompt.append({"role": "user", "content": NO_QUESTION})
        prompt.append(message)
    return prompt


def convert_messages(messages: Sequence[Message], media_types: Collection[str]) -> list[Part]:
    """Like `to_openai`, but adds no message of its own."""
    require(not isinstance(media_types, str), "media_types must be a list of media types")
    prompt: list[Part] = []
    for message in with_quotes(messages):
        if message["role"] != "assistant":
            content = _user_content(message["parts"], media_types)
            prompt.append({"role": message["role"], "content": content})
            continue
        prompt += _answer_messages(message["parts"])
    return prompt


def with_provider_members(chunk: Chunk, members: Part, provider: str | None) -> Chunk:
    """Stores members of the provider's response in the chunk's part, for later prompts."""
    named = {**members, "provider": provider} if provider else members
    return {**chunk, "providerMetadata": {_PROVIDER: named}} if members else chunk


def for_provider(message: Message, provider: str | None) -> Message:
    """A copy without the members that are stored under another provider's name."""
    parts = [
        part if _stored([part], "provider").get("provider", provider) == provider else _bare(part)
        for part in parts_of(message)
    ]
    return {**message, "parts": parts} if parts else message


def without_provider_members(message: Message) -> Message:
    """A copy for another provider than the one that wrote the message."""
    return {**message, "parts": list(map(_bare, message["parts"]))}


def without_files(message: Message) -> Message:
    """A copy in which notes replace the user's files."""
    if message["role"] == "assistant":
        return message
    parts = [file_note(part) if part["type"] == "file" else part for part in message["parts"]]
    return {**message, "parts": parts}


def calls_of(parts: Sequence[Part]) -> list[Part]:
    """The tool calls that the application or the browser runs."""
    return [part for part in parts if "toolCallId" in part and not part.get("providerExecuted")]


def denial_text(call: Part) -> str:
    """The result that the model sees for a declined call."""
    reason = member(call.get("approval"), "reason")
    return f"{DECLINED} {without_label(reason)}" if reason else DECLINED


def _bare(part: Part) -> Part:
    return omit(part, *_METADATA)


def _user_content(parts: list[Part], media_types: Collection[str]) -> object:
    content = []
    for part in parts:
        if part["type"] == "file":
            content.append(file_block(part, media_types))
        # Gemini refuses an empty text.
        elif part["type"] == "text" and part["text"]:
            content.append({"type": "text", "text": part["text"]})
    if all(block["type"] == "text" for block in content):
        # Some compatible servers accept only a string.
        return "\n\n".join(block["text"] for block in content) or NO_QUESTION
    return content


def _steps(parts: list[Part]) -> list[list[Part]]:
    """One stored message contains all calls of the model for an answer."""
    steps: list[list[Part]] = [[]]
    for part in parts:
        # Here each result follows its call, so a background tool's result separates no steps.
        has_late_results = any("lateToolCallIds" in each for each in steps[-1][:1])
        if part["type"] == "step-start" and not (has_late_results and not calls_of(steps[-1])):
            steps.append([])
        steps[-1].append(part)
    return steps


def _answer_messages(parts: list[Part]) -> list[Part]:
    messages = [message for step in _steps(parts) for message in _assistant_messages(step)]
    # DeepSeek demands reasoning in each message after a call, also in the note of `to_prompt`.
    if messages and messages[-1]["content"] == NO_ANSWER:
        messages[-1].update(_stored(parts, "reasoning_content"))
    return messages


def _assistant_messages(step: list[Part]) -> Iterator[Part]:
    text = "".join(part["text"] for part in step if part["type"] == "text")
    # Providers refuse a call without a result.
    calls = [call for call in calls_of(step) if call["state"].startswith("output-")]
    message: Part = {"role": "assistant", "content": text or None}
    for name in ("reasoning_content", *REASONING_BLOCKS):
        message.update(_stored(step, name))
    if calls:
        yield {**message, "tool_calls": [_request(call) for call in calls]}
    elif text:
        yield message
    for call in calls:
        yield {"role": "tool", "tool_call_id": call["toolCallId"], "content": _result(call)}


def _request(call: Part) -> Part:
    arguments = call["input"] if isinstance(call.get("input"), dict) else {}
    name = tool_name(call)
    if call["state"] == "output-error":
        # The model may have invented a name, such as `functions.search`, that OpenAI refuses.
        name = re.sub(r"[^a-zA-Z0-9_-]", "_", name)[:64]
    function = {"name": name, "arguments": _json(arguments)}
    request = {"id": call["toolCallId"], "type": "function", "function": function}
    return {**request, **_stored([call], "extra_content")}


def _stored(parts: list[Part], name: str) -> Part:
    """The last value of a provider's member in these parts, if there is one."""
    stored = (member(part.get(place), _PROVIDER) for part in parts for place in _METADATA)
    values = [members[name] for members in stored if member(members, name) is not None]
    return {name: values[-1]} if values else {}


def _result(call: Part) -> str:
    if call["state"] == "output-denied":
        return denial_text(call)
    result = call.get("errorText" if call["state"] == "output-error" else "output")
    return result if isinstance(result, str) else _json(result)


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
