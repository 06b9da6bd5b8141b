"""Answers a turn with OpenAI's Chat Completions, and runs the tools that the model calls."""

from __future__ import annotations

import functools
import inspect
from contextlib import AsyncExitStack
from typing import (
    Any,
    AsyncGenerator,
    AsyncIterable,
    Awaitable,
    Callable,
    Collection,
    Mapping,
    Union,
)

from .._answers.application import in_thread
from .._answers.values import as_json
from .._client.options import require
from .._client.tasks import logger
from ..chats import AiSdk, Turn
from . import _chunks as chunks
from ._chunks import Chunk, Part, aclosing
from ._completion import Completion
from ._ending import continued_answer, finish_chunk, mark_ending
from ._errors import is_refusal
from ._files import MEDIA_TYPES
from ._prompt import calls_of, to_openai, tool_name, without_files, without_provider_members
from ._turns import Prompt
from ._usage import Usage

CallModel = Callable[[Any], Union[Awaitable[Any], AsyncIterable[Any]]]
Tools = Mapping[str, Callable[..., object]]

_TOOL_FAILED = "The tool failed."


async def openai_answer(
    turn: Turn,
    call_model: CallModel,
    *,
    tools: Tools | None = None,
    needs_approval: Collection[str] = (),
    max_steps: int = 10,
    media_types: Collection[str] = MEDIA_TYPES,
    prompt: Prompt | None = None,
) -> AsyncGenerator[Chunk, None]:
    """Calls the model and its tools until the model has answered, or a call waits for the user.

    The message's metadata contains the `usage` of this run, if the provider reports it. After the
    token limit or a content filter, it also contains `isPartial` and `finishReason`.

    If the provider refuses a prompt, the call is repeated without the files of earlier questions,
    and then also without the provider's own members in earlier answers.

    A refusal has the status 400, 413, 415 or 422, and is logged as a warning. The provider's own
    members are Gemini's `extra_content` and DeepSeek's `reasoning_content`. The chat stores them in
    the provider metadata of the answer's parts, which pages receive but do not show.

    Args:
        turn: The argument of `answer`.
        call_model: Takes the prompt, and returns `client.chat.completions.create(stream=True)` of
            an async client, or an async generator of its events.
        tools: Functions by name. They take the model's arguments as keywords, and return a JSON
            value or a Pydantic model. One that is not `async` runs in a thread. A call of any other
            tool waits for the browser's result.
        needs_approval: The names of the tools that run only after the user's approval.
        max_steps: The calls of the model in one run. An answer that needs more fails.
        media_types: The types of the files that the model receives. Others become a note.
        prompt: Takes the history, and returns the messages for the model. Pass `to_prompt`, or a
            function that calls it. The answer then also passes through `mark_ending`.
    """
    require(not isinstance(needs_approval, str), "needs_approval must be a list of tool names")
    answer = _Answer(turn, call_model, tools or {}, needs_approval, media_types, prompt)
    run = answer.run(max_steps)
    async with aclosing(mark_ending(run) if prompt else run) as output:
        async for chunk in output:
            answer.draft.push(chunk)
            yield chunk


class _Answer:
    """Reads its state from the message so far, so each prompt equals what the log will contain."""

    def __init__(
        self,
        turn: Turn,
        call_model: CallModel,
        tools: Tools,
        needs_approval: Collection[str],
        media_types: Collection[str],
        prompt: Prompt | None,
    ) -> None:
        continued = continued_answer(turn)
        self._continued = continued
        self._select = prompt or list
        self._finish_reason: str | None = None
        self.draft = AiSdk().draft("", continued)
        self._history = turn.messages[:-1] if continued else turn.messages
        self._call_model = call_model
        self._tools = tools
        self._needs_approval = needs_approval
        self._media_types = media_types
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
            has_text = False
            try:
                async with aclosing(self._step()) as output:
                    async for chunk in output:
                        has_text = has_text or chunk["type"] == "text-delta"
                        yield chunk
            except Exception as error:
                # An error event can follow text, which a second call would repeat.
                if has_text or not is_refusal(error) or not self._reduce():
                    raise
                logger.warning("the provider has refused a prompt, which is now reduced: %s", error)
                continue
            steps += 1
            if len(self._calls()) == known:
                break
        yield finish_chunk(self._finish_reason, self._continued)

    def _prompt(self) -> list[Any]:
        messages = [*self._history, *as_json(self.draft.messages())]
        return to_openai(self._select(messages), media_types=self._media_types)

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
        completion = Completion(self._usage)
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
            yield chunk

    def _calls(self) -> list[Part]:
        return [call for message in self.draft.messages() for call in calls_of(message["parts"])]

    def _open_calls(self) -> list[Part]:
        return [call for call in self._calls() if not call["state"].startswith("output-")]

    async def _settle(self, call: Part) -> Chunk | None:
        """The next chunk of an open call. `None` if the call waits for the browser."""
        id = call["toolCallId"]
        name = tool_name(call)
        if call["state"] == "approval-requested":
            return None
        if call["state"] == "approval-responded":
            if not call["approval"]["approved"]:
                return chunks.tool_denial(id)
        elif name in self._needs_approval:
            return chunks.approval_request(id, id)
        if name not in self._tools:
            return None
        try:
            return chunks.tool_output(id, await _run_tool(self._tools[name], call["input"]))
        except Exception:
            # The text of an exception may contain secrets.
            logger.exception("the tool %r has failed", name)
            return chunks.tool_error(id, _TOOL_FAILED)


async def _run_tool(tool: Callable[..., object], arguments: Part) -> object:
    call = functools.partial(tool, **arguments)
    result = call() if inspect.iscoroutinefunction(tool) else await in_thread(call, pool="tools")
    return await result if inspect.isawaitable(result) else result
