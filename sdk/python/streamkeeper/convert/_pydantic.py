"""Answers a turn with an agent of Pydantic AI, whose adapter speaks the AI SDK's format."""

from __future__ import annotations

import functools
import importlib
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from typing import Any

from .._answers.untrusted import tool_name
from ..chats import Message, Turn
from ..chats._formats.calls import is_call, parts_of
from ..chats._formats.repair import is_content
from ..chats._json import member, omit, parse, serialize
from ._chunks import Chunk
from ._ending import mark_ending, unified_reason
from ._prompt import calls_of
from ._turns import Prompt, to_prompt

_SDK_VERSION = 7

_STEP_START = {"type": "step-start"}

_CONTINUE = {
    "id": "continue",
    "role": "user",
    "parts": [{"type": "text", "text": "[Continue your last message where it ends.]"}],
}
"""If a history ends with the agent's own text, Pydantic AI calls no model."""


def pydantic_answer(
    turn: Turn, agent: Any, *, prompt: Prompt = to_prompt, **options: Any
) -> AsyncGenerator[Chunk, None]:
    """Runs the agent until it has answered, or a tool waits for the user.

    The answer passes through `mark_ending`. So if the run raises an exception, `on_error` receives
    it, and the user does not see its text.

    The history's system messages follow the agent's instructions. The agent does not receive the
    data parts of questions. If the turn continues an answer that ends with text, the model also
    receives a note that asks it to continue. The chat does not store this note.

    Args:
        turn: The argument of `answer`.
        agent: An `Agent`. For approvals, its `output_type` must include `DeferredToolRequests`.
        prompt: Takes the history, and returns the messages for the model.
        options: Further arguments of the adapter's `run_stream_native`, such as `deps`.
    """
    return mark_ending(_run(turn, agent, prompt, options))


async def _run(
    turn: Turn, agent: Any, prompt: Prompt, options: dict[str, Any]
) -> AsyncGenerator[Chunk, None]:
    adapter_class = importlib.import_module("pydantic_ai.ui.vercel_ai").VercelAIAdapter
    history = prompt(turn.messages)
    options = _with_history(options, history)
    conversation = [message for message in history if message["role"] != "system"]
    if conversation and _ends_with_text(conversation[-1]):
        conversation.append(_CONTINUE)
    messages = [each for message in conversation for each in _for_adapter(message)]
    body = {"trigger": "submit-message", "id": "/".join(turn.name), "messages": messages}
    run_input = adapter_class.build_run_input(serialize(body))
    adapter = adapter_class(agent, run_input, sdk_version=_SDK_VERSION)
    failure: Exception | None = None
    provider_reason = None
    has_broken_off = False

    async def observed_events() -> AsyncGenerator[object, None]:
        """Keeps the facts that the adapter's chunks lack: the run's exception with its HTTP
        status, and a finish reason that is missing, or that Pydantic AI does not know.
        """
        nonlocal failure, provider_reason, has_broken_off
        try:
            async with aclosing(adapter.run_stream_native(**options)) as events:
                async for event in events:
                    if getattr(event, "event_kind", None) == "agent_run_result":
                        response = event.result.response
                        provider_reason = member(response.provider_details, "finish_reason")
                        has_broken_off = _has_broken_off(response)
                    yield event
        except Exception as error:
            failure = error
            raise

    async with aclosing(adapter.transform_stream(observed_events())) as chunks:
        async for chunk in chunks:
            if chunk.type == "error":
                raise failure or RuntimeError(chunk.error_text)
            if chunk.type == "done":
                continue
            members = parse(chunk.encode(_SDK_VERSION))
            if chunk.type == "finish" and has_broken_off:
                members["finishReason"] = "error"
            elif chunk.type == "finish" and members.get("finishReason", "other") == "other":
                members["finishReason"] = unified_reason(provider_reason)
            yield members


def _with_history(options: dict[str, Any], history: list[Message]) -> dict[str, Any]:
    """The adapter takes its messages for a browser's, so system messages must bypass it."""
    given = options.get("instructions") or []
    system = [part for it in history if it["role"] == "system" for part in parts_of(it)]
    instructions = [
        *(given if isinstance(given, (list, tuple)) else [given]),
        *(part["text"] for part in system if part.get("type") == "text"),
    ]
    called = {tool_name(call) for message in history for call in calls_of(parts_of(message))}
    capabilities = [*(options.get("capabilities") or ()), _quiet_removals_class()(called)]
    return {**options, "instructions": instructions or None, "capabilities": capabilities}


def _ends_with_text(message: Message) -> bool:
    """Whether a message is an answer that leaves the model no tool result to respond to."""
    content = list(filter(is_content, parts_of(message)))
    is_due = any(part.get("state") == "approval-responded" for part in content)
    return message["role"] == "assistant" and not is_due and not any(map(is_call, content[-1:]))


class _QuietRemovals:
    """The methods of a capability that omits the notice of a tool which only the history knows.

    If a tool was renamed or removed since its call, Pydantic AI ends each prompt with a system
    message, which strict chat templates refuse. It refuses a new call of that tool in any case.
    """

    def __init__(self, called: set[str]) -> None:
        self._called = called

    async def prepare_model_request(self, _: object, request_context: Any) -> Any:
        tools = request_context.model_request_parameters.function_tools
        gone = self._called - {tool.name for tool in tools}
        messages = [
            replace(message, parts=[_without_removals(part, gone) for part in message.parts])
            if any(gone.intersection(getattr(it, "tools_removed", ())) for it in message.parts)
            else message
            for message in request_context.messages
        ]
        return replace(request_context, messages=messages)


def _without_removals(part: Any, gone: set[str]) -> Any:
    removed = getattr(part, "tools_removed", None)
    return (
        replace(part, tools_removed=[it for it in removed if it not in gone]) if removed else part
    )


@functools.cache
def _quiet_removals_class() -> type:
    """Adds Pydantic AI's base class, which this package cannot import at its start."""
    base = importlib.import_module("pydantic_ai.capabilities").AbstractCapability
    return type("QuietRemovals", (_QuietRemovals, base), {})


def _has_broken_off(response: Any) -> bool:
    """Pydantic AI assumes `stop` if a stream ends with neither a finish reason nor its usage."""
    has_ended = member(response.provider_details, "finish_reason") or response.usage.output_tokens
    # A scripted model reports neither, but its response has no id.
    return (
        response.finish_reason == "stop" and bool(response.provider_response_id) and not has_ended
    )


def _for_adapter(message: Message) -> list[Message]:
    """Splits an answer before the step whose approvals are due.

    The adapter skips an approval if its message has a result with the same call id, but some models
    use an id again in a later step.
    """
    if message["role"] == "user" and parts_of(message):
        # The adapter reads some data parts as the server's records, such as a loaded capability.
        parts = [it for it in message["parts"] if not it["type"].startswith("data-")]
        return [{**message, "parts": parts}]
    # The adapter refuses the members with which the AI SDK records background tools.
    parts = [_STEP_START if it.get("type") == "step-start" else it for it in parts_of(message)]
    if not parts:
        return [message]
    due = next((n for n, it in enumerate(parts) if it.get("state") == "approval-responded"), 0)
    start = max((n for n in range(due) if parts[n] is _STEP_START), default=0)
    earlier = {**omit(message, "metadata"), "id": f"{message['id']}-start", "parts": parts[:start]}
    return [*([earlier] if start else []), {**message, "parts": parts[start:]}]
