"""Answers a turn with an agent of Pydantic AI, whose adapter speaks the AI SDK's format."""

from __future__ import annotations

import importlib
from typing import Any, AsyncGenerator

from ..chats import Turn
from ..chats._json import parse, serialize
from ._chunks import Chunk, aclosing
from ._ending import mark_ending
from ._turns import Prompt, to_prompt

_SDK_VERSION = 7


def pydantic_answer(
    turn: Turn, agent: Any, *, prompt: Prompt = to_prompt, **options: Any
) -> AsyncGenerator[Chunk, None]:
    """Runs the agent until it has answered, or a tool waits for the user.

    The answer passes through `mark_ending`. So if the run raises an exception, `on_error` receives
    it, and the user does not see its text.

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
    messages = prompt(turn.messages)
    body = {"trigger": "submit-message", "id": "/".join(turn.name), "messages": messages}
    run_input = adapter_class.build_run_input(serialize(body))
    adapter = adapter_class(agent, run_input, sdk_version=_SDK_VERSION)
    failure: Exception | None = None

    async def observed_events() -> AsyncGenerator[object, None]:
        """Keeps the run's exception, because the adapter's error chunk lacks its HTTP status."""
        nonlocal failure
        try:
            async with aclosing(adapter.run_stream_native(**options)) as events:
                async for event in events:
                    yield event
        except Exception as error:
            failure = error
            raise

    async with aclosing(adapter.transform_stream(observed_events())) as chunks:
        async for chunk in chunks:
            if chunk.type == "error":
                raise failure or RuntimeError(chunk.error_text)
            if chunk.type != "done":
                yield parse(chunk.encode(_SDK_VERSION))
