"""Converts the stored messages of a chat to a prompt. No I/O."""

from __future__ import annotations

import json
from typing import Any, Dict, Iterator, Sequence

from ..chats import Message

Part = Dict[str, Any]

_DENIED = "The user has declined this call."


def to_openai(messages: Sequence[Message]) -> list[Any]:
    """Returns the messages in the form of OpenAI's Chat Completions, which LangChain also accepts.

    Text, tool calls with their results, and the user's images and PDF files are converted. Another
    file becomes a note with its name. Reasoning, sources, data and the model's files are left out.
    """
    prompt: list[Any] = []
    for message in messages:
        if message["role"] != "assistant":
            prompt.append({"role": message["role"], "content": _user_content(message["parts"])})
            continue
        for step in _steps(message["parts"]):
            prompt += _assistant_messages(step)
    return prompt


def calls_of(parts: Sequence[Part]) -> list[Part]:
    """The tool calls that the application or the browser runs."""
    return [part for part in parts if "toolCallId" in part and not part.get("providerExecuted")]


def tool_name(call: Part) -> str:
    """The name of a call's tool."""
    return str(call["toolName"] if call["type"] == "dynamic-tool" else call["type"][len("tool-") :])


def denial_text(call: Part) -> str:
    """The result that the model sees for a declined call."""
    reason = call.get("approval", {}).get("reason")
    return f"{_DENIED} {reason}" if reason else _DENIED


def _user_content(parts: list[Part]) -> object:
    content = [_user_part(part) for part in parts if part["type"] in ("text", "file")]
    if all(block["type"] == "text" for block in content):
        # Some compatible servers accept only a string.
        return "\n\n".join(block["text"] for block in content)
    return content


def _user_part(part: Part) -> Part:
    if part["type"] == "text":
        return {"type": "text", "text": part["text"]}
    media_type = part["mediaType"]
    filename = part.get("filename") or "file"
    if media_type.startswith("image/"):
        return {"type": "image_url", "image_url": {"url": part["url"]}}
    if media_type == "application/pdf" and part["url"].startswith("data:"):
        return {"type": "file", "file": {"filename": filename, "file_data": part["url"]}}
    # An error would block the chat, because the file remains in its history.
    note = f"[The user has attached {filename} ({media_type}), which you cannot read.]"
    return {"type": "text", "text": note}


def _steps(parts: list[Part]) -> list[list[Part]]:
    """One stored message contains all calls of the model for an answer."""
    steps: list[list[Part]] = [[]]
    for part in parts:
        if part["type"] == "step-start":
            steps.append([])
        else:
            steps[-1].append(part)
    return steps


def _assistant_messages(step: list[Part]) -> Iterator[Part]:
    text = "".join(part["text"] for part in step if part["type"] == "text")
    # Providers refuse a call without a result.
    calls = [call for call in calls_of(step) if call["state"].startswith("output-")]
    if calls:
        requests = [_request(call) for call in calls]
        yield {"role": "assistant", "content": text or None, "tool_calls": requests}
    elif text:
        yield {"role": "assistant", "content": text}
    for call in calls:
        yield {"role": "tool", "tool_call_id": call["toolCallId"], "content": _result(call)}


def _request(call: Part) -> Part:
    arguments = call["input"] if isinstance(call.get("input"), dict) else {}
    function = {"name": tool_name(call), "arguments": _json(arguments)}
    return {"id": call["toolCallId"], "type": "function", "function": function}


def _result(call: Part) -> str:
    if call["state"] == "output-denied":
        return denial_text(call)
    result = call.get("errorText" if call["state"] == "output-error" else "output")
    return result if isinstance(result, str) else _json(result)


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
