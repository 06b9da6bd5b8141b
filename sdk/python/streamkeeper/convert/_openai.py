"""Answers a turn with OpenAI's Chat Completions, and runs the tools that the model calls."""

from __future__ import annotations

import functools
import inspect
from dataclasses import dataclass
from typing import Any, AsyncGenerator, Awaitable, Callable, Collection, Mapping

from .._answers.application import in_thread
from .._answers.values import as_json
from .._client.errors import AnswerError
from .._client.options import require
from .._client.tasks import logger
from ..chats import AiSdk, Turn
from ..chats._json import parse
from . import _chunks as chunks
from ._chunks import Chunk, Steps, aclosing
from ._prompt import Part, calls_of, to_openai, tool_name

CallModel = Callable[[Any], Awaitable[Any]]
Tools = Mapping[str, Callable[..., object]]

_TOOL_FAILED = "The tool failed."


async def openai_answer(
    turn: Turn,
    call_model: CallModel,
    *,
    tools: Tools | None = None,
    needs_approval: Collection[str] = (),
    max_steps: int = 10,
) -> AsyncGenerator[Chunk, None]:
    """Calls the model and its tools until the model has answered, or a call waits for the user.

    Args:
        turn: The argument of `answer`.
        call_model: Takes the prompt, and returns `client.chat.completions.create(stream=True)` of
            an async client.
        tools: Functions by name. They take the model's arguments as keywords, and return a JSON
            value or a Pydantic model. One that is not `async` runs in a thread. A call of any other
            tool waits for the browser's result.
        needs_approval: The names of the tools that run only after the user's approval.
        max_steps: The calls of the model in one run. An answer that needs more fails.
    """
    require(not isinstance(needs_approval, str), "needs_approval must be a list of tool names")
    answer = _Answer(turn, call_model, tools or {}, needs_approval)
    async with aclosing(answer.run(max_steps)) as output:
        async for chunk in output:
            answer.draft.push(chunk)
            yield chunk


class _Answer:
    """Reads its state from the message so far, so each prompt equals what the log will contain."""

    def __init__(
        self, turn: Turn, call_model: CallModel, tools: Tools, needs_approval: Collection[str]
    ) -> None:
        continued = turn.messages[-1] if turn.kind == "continue" else None
        self.draft = AiSdk().draft("", continued)
        self._history = turn.messages[:-1] if continued else turn.messages
        self._call_model = call_model
        self._tools = tools
        self._needs_approval = needs_approval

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
            steps += 1
            known = len(self._calls())
            prompt = to_openai([*self._history, *as_json(self.draft.messages())])
            async with aclosing(_step(await self._call_model(prompt))) as output:
                async for chunk in output:
                    yield chunk
            if len(self._calls()) == known:
                break
        yield {"type": "finish"}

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


@dataclass
class _Call:
    index: int | None
    id: str = ""
    name: str = ""
    arguments: str = ""

    def as_chunk(self, id: str) -> Chunk:
        try:
            # The tool receives the arguments that the chat stores and the user approves.
            arguments = as_json(parse(self.arguments or "{}"))
        except (ValueError, RecursionError):
            arguments = self.arguments
        return chunks.tool_call(id, self.name, arguments)


async def _step(stream: Any) -> AsyncGenerator[Chunk, None]:
    """Converts one streamed completion."""
    require(
        hasattr(stream, "__aiter__"),
        "call_model must return chat.completions.create(..., stream=True) of an async client",
    )
    steps = Steps()
    calls: list[_Call] = []
    is_complete = False
    async with stream:
        async for event in stream:
            # An event with the usage has no choice, and one of a content filter has no delta.
            for choice in event.choices[:1]:
                is_complete = is_complete or choice.finish_reason is not None
                if not (delta := choice.delta):
                    continue
                for chunk in steps.text(delta.content or delta.refusal):
                    yield chunk
                for fragment in delta.tool_calls or ():
                    _extend(_call_of(fragment, calls), fragment)
    if not is_complete:
        raise AnswerError("not_event_stream", "the model's response ended without a finish_reason")
    ids = chunks.unique_ids(call.id for call in calls)
    for chunk in steps.end([call.as_chunk(id) for call, id in zip(calls, ids)]):
        yield chunk


def _call_of(fragment: Any, calls: list[_Call]) -> _Call:
    """Finds the call that a fragment continues, or adds one."""
    call = next((each for each in reversed(calls) if each.index == fragment.index), None)
    # A provider may give all calls one index, or none. A name with another id begins the next call.
    is_named = fragment.id and fragment.function and fragment.function.name
    if not call or (is_named and call.id not in ("", fragment.id)):
        call = _Call(fragment.index)
        calls.append(call)
    return call


def _extend(call: _Call, fragment: Any) -> None:
    call.id = fragment.id or call.id
    if function := fragment.function:
        call.name = function.name or call.name
        call.arguments += function.arguments or ""
