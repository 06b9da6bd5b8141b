"""Answers a turn with OpenAI's Chat Completions, and runs the tools that the model calls."""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Collection, Mapping
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass
from typing import Any

from .._answers.application import in_thread
from .._answers.options import require
from .._answers.untrusted import checked_tools, tool_name
from .._answers.values import as_json
from .._client.tasks import logger
from ..chats import AiSdk, Turn
from . import _chunks as chunks
from ._chunks import Chunk, Part
from ._completion import Completion
from ._ending import continued_answer, finish_chunk, mark_ending
from ._errors import is_refusal
from ._files import MEDIA_TYPES
from ._prompt import (
    calls_of,
    for_provider,
    to_openai,
    without_files,
    without_provider_members,
)
from ._reasoning import without_shown_reasoning
from ._turns import Prompt
from ._usage import Usage

CallModel = Callable[[Any], Awaitable[Any] | AsyncIterable[Any]]
Tools = Mapping[str, Callable[..., object]]

_TOOL_FAILED = "The tool failed."
_NO_SUCH_TOOL = "There is no tool with this name in `tools` or `browser_tools`."


async def openai_answer(
    turn: Turn,
    call_model: CallModel,
    *,
    tools: Tools | None = None,
    needs_approval: Collection[str] = (),
    max_steps: int = 10,
    media_types: Collection[str] = MEDIA_TYPES,
    prompt: Prompt | None = None,
    browser_tools: Collection[str] = (),
    send_reasoning: bool = False,
    provider: str | None = None,
) -> AsyncGenerator[Chunk, None]:
    """Calls the model and its tools until the model has answered, or a call waits for the user.

    The message's metadata contains the `usage` of this run, if the provider reports it. If the
    finish reason names the token limit, a content filter or a failure, it also contains `isPartial`
    and `finishReason`. The calls of a failed response do not run. A response that ends with neither
    a finish reason nor its usage fails the answer. Content without a part, such as audio, is
    omitted and logged as a warning.

    If the provider refuses a prompt, the call is repeated without the files of earlier questions,
    and then also without the provider's own members in earlier answers.

    A refusal has the status 400, 413, 415 or 422, and is logged as a warning. The provider's own
    members are Gemini's `extra_content`, DeepSeek's `reasoning_content`, OpenRouter's
    `reasoning_details` and LiteLLM's `thinking_blocks`. The chat stores them in the provider
    metadata of the answer's parts, which pages receive but do not show.

    Args:
        turn: The argument of `answer`.
        call_model: Takes the prompt, and returns `client.chat.completions.create(stream=True)` of
            an async client, or an async generator of its events.
        tools: Functions by name. They take the model's arguments as keywords, and return a JSON
            value, which may contain Pydantic models, dataclasses, enums, UUIDs, dates and decimals.
            The last three become strings. One that is not `async` runs in a thread.
        needs_approval: The names of the tools that run only after the user's approval.
        max_steps: The calls of the model in one run. An answer that needs more fails.
        media_types: The types of the files that the model receives. Others become a note.
        prompt: Takes the history, and returns the messages for the model. Pass `to_prompt`, or a
            function that calls it. The answer then also passes through `mark_ending`.
        browser_tools: Only for `keep`, where no chat's route lists them: the names of the tools
            whose calls wait for the browser's result, beside those of `turn.browser_tools`. A call
            of any other unknown tool returns an error to the model, and is logged as a warning.
        send_reasoning: Whether the answer contains the model's reasoning as reasoning parts. They
            are for pages: neither `prompt` nor the model receives them.
        provider: Your name for the provider, if a chat can move between several. The provider's own
            members then return only to answers with the same name.
    """
    require(not isinstance(needs_approval, str), "needs_approval must be a list of tool names")
    options = _Options(
        tools=tools or {},
        needs_approval=needs_approval,
        browser_tools=checked_tools(browser_tools),
        media_types=media_types,
        prompt=prompt or list,
        send_reasoning=send_reasoning,
        provider=provider,
    )
    answer = _Answer(turn, call_model, options)
    run = answer.run(max_steps)
    async with aclosing(mark_ending(run) if prompt else run) as output:
        async for chunk in output:
            answer.draft.push(chunk)
            yield chunk


@dataclass(frozen=True)
class _Options:
    tools: Tools
    needs_approval: Collection[str]
    browser_tools: Collection[str]
    media_types: Collection[str]
    prompt: Prompt
    send_reasoning: bool
    provider: str | None


class _Answer:
    """Reads its state from the message so far, so each prompt equals what the log will contain."""

    def __init__(self, turn: Turn, call_model: CallModel, options: _Options) -> None:
        continued = continued_answer(turn)
        self._turn = turn
        self._continued = continued
        self._finish_reason: str | None = None
        self.draft = AiSdk().draft("", continued)
        self._history = turn.messages[:-1] if continued else turn.messages
        self._call_model = call_model
        self._options = options
        self._usage = Usage()

    async def run(self, max_steps: int) -> AsyncGenerator[Chunk, None]:
        yield {"type": "start"}
        steps = 0
        while True:
            for call in self._open_calls():
                if chunk := await self._settle(call):
                    yield chunk
            if self._open_calls():
                break
            if steps >= max_steps:
                text = f"The answer has reached its limit of {max_steps} steps."
                yield {"type": "error", "errorText": text}
                return
            known = len(self._calls())
            sent: set[str] = set()
            try:
                async with aclosing(self._step()) as output:
                    async for chunk in output:
                        sent.add(chunk["type"])
                        yield chunk
            except Exception as error:
                # An error event can follow text, which a second call would repeat.
                if "text-delta" in sent or not is_refusal(error) or not self._reduce():
                    raise
                logger.warning("the provider has refused a prompt, which is now reduced: %s", error)
                if "reasoning-start" in sent:
                    yield {"type": "reset-step"}
                continue
            steps += 1
            if len(self._calls()) == known:
                break
        yield finish_chunk(self._finish_reason, self._continued)

    def _prompt(self) -> list[Any]:
        options = self._options
        stored = without_shown_reasoning([*self._history, *as_json(self.draft.messages())])
        messages = [for_provider(message, options.provider) for message in stored]
        return to_openai(options.prompt(messages), media_types=options.media_types)

    def _reduce(self) -> bool:
        """Omits content of earlier turns that may block the chat. Returns whether there was any."""
        refused = self._prompt()
        roles = [message["role"] for message in self._history]
        question = max((index for index, role in enumerate(roles) if role == "user"), default=0)
        for reduced in (without_files, without_provider_members):
            self._history = [*map(reduced, self._history[:question]), *self._history[question:]]
            if self._prompt() != refused:
                return True
        return False

    async def _step(self) -> AsyncGenerator[Chunk, None]:
        """Calls the model once."""
        result = self._call_model(self._prompt())
        stream: Any = await result if inspect.isawaitable(result) else result
        require(
            hasattr(stream, "__aiter__"),
            "call_model must return chat.completions.create(..., stream=True) of an async client, "
            "or an async generator of its events",
        )
        options = self._options
        completion = Completion(
            self._usage, provider=options.provider, send_reasoning=options.send_reasoning
        )
        async with AsyncExitStack() as cleanup:
            if hasattr(stream, "__aenter__"):
                await cleanup.enter_async_context(stream)
            elif hasattr(stream, "aclose"):
                cleanup.push_async_callback(stream.aclose)
            async for event in stream:
                for chunk in completion.push(event):
                    yield chunk
        self._finish_reason = completion.finish_reason
        for chunk in completion.end():
            if chunk["type"] == "tool-input-available" and not self._is_known(chunk["toolName"]):
                logger.warning("the model has called %r. %s", chunk["toolName"], _NO_SUCH_TOOL)
                yield {**chunk, "type": "tool-input-error", "errorText": _NO_SUCH_TOOL}
            else:
                yield chunk

    def _is_known(self, tool: str) -> bool:
        options = self._options
        return tool in options.tools or tool in (*self._turn.browser_tools, *options.browser_tools)

    def _calls(self) -> list[Part]:
        return [call for message in self.draft.messages() for call in calls_of(message["parts"])]

    def _open_calls(self) -> list[Part]:
        return [call for call in self._calls() if not call["state"].startswith("output-")]

    async def _settle(self, call: Part) -> Chunk | None:
        """The next chunk of an open call. `None` if the call waits for the browser."""
        id = call["toolCallId"]
        name = tool_name(call)
        tools = self._options.tools
        if call["state"] == "approval-requested":
            return None
        if call["state"] == "approval-responded":
            if not call["approval"]["approved"]:
                return chunks.tool_denial(id)
        elif name in self._options.needs_approval:
            return chunks.approval_request(id, id)
        if name not in tools:
            return None
        try:
            return chunks.tool_output(id, await _run_tool(tools[name], call["input"]))
        except Exception:
            # The text of an exception may contain secrets.
            logger.exception("the tool %r has failed", name)
            return chunks.tool_error(id, _TOOL_FAILED)


async def _run_tool(tool: Callable[..., object], arguments: Part) -> object:
    call = functools.partial(tool, **arguments)
    result = call() if inspect.iscoroutinefunction(tool) else await in_thread(call, pool="tools")
    return await result if inspect.isawaitable(result) else result
