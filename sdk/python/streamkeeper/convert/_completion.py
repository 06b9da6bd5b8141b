"""Converts the events of one streamed chat completion to the chunks of a step. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from .._answers.errors import AnswerError
from .._answers.values import as_json
from .._client.tasks import logger
from ..chats._json import member, merge, parse, serialize
from . import _chunks as chunks
from ._chunks import Chunk, Part
from ._ending import unified_reason
from ._prompt import with_provider_members
from ._reasoning import REASONING_BLOCKS, add_fragment, reasoning_chunk, reasoning_in
from ._usage import Tokens, Usage

_OUTPUT = (
    "content",
    "refusal",
    "tool_calls",
    "reasoning",
    "reasoning_content",
    "reasoning_details",
    "thinking_blocks",
)
"""The members of a delta that contain the model's output."""

_HARMLESS = ("content_list", "extra_content", "provider_specific_fields")
"""Copies of the content by Snowflake and LiteLLM, and Gemini's optional signature of a text."""


@dataclass
class _Call:
    index: int | None
    id: str = ""
    name: str = ""
    arguments: str = ""
    members: Part = field(default_factory=dict)
    """Gemini's `extra_content`, with the signature of its reasoning."""

    def as_chunk(self, id: str) -> Chunk:
        try:
            # The tool receives the arguments that the chat stores and the user approves.
            arguments = as_json(parse(self.arguments or "{}"))
        except (ValueError, RecursionError):
            arguments = self.arguments
        return chunks.tool_call(id, self.name, arguments)


class Completion:
    """One call of the model. Its text streams, and its tool calls follow at the end."""

    def __init__(self, usage: Usage, *, provider: str | None, send_reasoning: bool) -> None:
        self.finish_reason: str | None = None
        self._usage = usage
        self._provider = provider
        self._send_reasoning = send_reasoning
        self._calls: list[_Call] = []
        self._has_step = False
        self._has_text = False
        self._is_reasoning = False
        """Whether a reasoning part is open."""
        self._ends_with_usage = False
        self._reasoning: list[str] = []
        """The pieces of DeepSeek's `reasoning_content`, which may all be empty."""
        self._blocks: dict[str, list[Part]] = {name: [] for name in REASONING_BLOCKS}
        self._stored_members: Part = {}
        self._unknown: set[str] = set()
        """The kinds of content that the answer omits."""

    def push(self, event: Any) -> Iterator[Chunk]:
        """The chunks for an event of the stream."""
        if usage := getattr(event, "usage", None):
            names = ("prompt_tokens", "completion_tokens", "total_tokens")
            tokens = Tokens.reported(*(getattr(usage, name, None) for name in names))
            self._ends_with_usage = tokens.output > 0
            yield from self._usage.report(self, tokens)
        # An event with the usage has no choice, and one of a content filter has no delta.
        for choice in (event.choices or ())[:1]:
            if choice.finish_reason is not None and not self.finish_reason:
                self.finish_reason = choice.finish_reason
            if choice.delta:
                yield from self._delta(choice.delta)

    def end(self) -> Iterator[Chunk]:
        """The chunks that complete the step."""
        chunks.warn_of_omitted(self._unknown)
        # Snowflake sends no finish reason.
        if self.finish_reason is None and not self._ends_with_usage:
            message = "the model's response ended without a finish_reason"
            raise AnswerError("not_event_stream", message)
        if unified_reason(self.finish_reason) == "error":
            message = f"the model has failed with the finish_reason {self.finish_reason!r}"
            # Without its calls, such a response would end as `done` and show nothing.
            if self._calls and not self._has_text:
                raise AnswerError("not_event_stream", message)
            logger.warning("%s", message)
            # Their arguments may be incomplete, so they must not run.
            self._calls.clear()
        yield from self._start_step()
        yield from self._end_reasoning()
        if self._has_text:
            yield self._with_members({"type": "text-end", "id": "0"})
        for call, id in zip(self._calls, chunks.unique_ids(call.id for call in self._calls)):
            yield self._with_members(call.as_chunk(id), **call.members)
        yield {"type": "finish-step"}

    def _delta(self, delta: Any) -> Iterator[Chunk]:
        self._unknown.update(_unknown_members(delta))
        members = {name: getattr(delta, name, None) for name in _OUTPUT}
        if any(members.values()):
            # Usage before or beside output is a running total.
            self._ends_with_usage = False
        yield from self._show_reasoning(self._take_reasoning(members))
        content = members["content"] or members["refusal"] or []
        for block in content if isinstance(content, list) else [content]:
            yield from self._block(block)
        for fragment in delta.tool_calls or ():
            _extend(_call_of(fragment, self._calls), fragment)

    def _take_reasoning(self, members: Part) -> str:
        """Keeps the reasoning that the provider wants back. Returns the new readable text."""
        content = members["reasoning_content"]
        if isinstance(content, str) and (content or not self._reasoning):
            self._reasoning.append(content)
        # A provider may send one text in several members.
        texts = [content, members["reasoning"]]
        for name, blocks in self._blocks.items():
            fragments = [each for each in members[name] or () if isinstance(each, dict)]
            for fragment in fragments:
                add_fragment(blocks, fragment)
            texts.append("".join(reasoning_in(fragment) or "" for fragment in fragments))
        return next((text for text in texts if text and isinstance(text, str)), "")

    def _block(self, block: object) -> Iterator[Chunk]:
        """Mistral's reasoning models send a list of blocks as the content."""
        text = member(block, "text") if member(block, "type") == "text" else block
        if isinstance(text, str):
            yield from self._show_text(text)
        elif (reasoning := reasoning_in(block)) is not None:
            yield from self._show_reasoning(reasoning)
        else:
            self._unknown.add(str(member(block, "type", "content")))

    def _show_text(self, text: str) -> Iterator[Chunk]:
        if not text:
            return
        yield from self._end_reasoning()
        if not self._has_text:
            self._has_text = True
            yield from self._start_step()
            # A stopped text needs its reasoning too.
            yield self._with_members({"type": "text-start", "id": "0"})
        yield {"type": "text-delta", "id": "0", "delta": text}

    def _show_reasoning(self, text: str) -> Iterator[Chunk]:
        if not text or not self._send_reasoning:
            return
        if not self._is_reasoning:
            self._is_reasoning = True
            yield from self._start_step()
            yield reasoning_chunk("start")
        yield reasoning_chunk("delta", delta=text)

    def _end_reasoning(self) -> Iterator[Chunk]:
        if self._is_reasoning:
            self._is_reasoning = False
            yield reasoning_chunk("end")

    def _start_step(self) -> Iterator[Chunk]:
        if not self._has_step:
            self._has_step = True
            yield {"type": "start-step"}

    def _with_members(self, chunk: Chunk, **own: object) -> Chunk:
        """Adds the whole reasoning, unless an earlier part of the step contains it."""
        members: Part = {"reasoning_content": "".join(self._reasoning)} if self._reasoning else {}
        members.update((name, list(blocks)) for name, blocks in self._blocks.items() if blocks)
        new = {} if members == self._stored_members else members
        self._stored_members = members
        return with_provider_members(chunk, {**new, **own}, self._provider)


def _unknown_members(delta: object) -> Iterator[str]:
    """A member with a single value, such as `role` or Groq's `channel`, only describes content."""
    members = {**getattr(delta, "__dict__", {}), **(getattr(delta, "model_extra", None) or {})}
    for name, value in members.items():
        is_content = value and not isinstance(value, (str, int, float))
        if is_content and name not in _OUTPUT and name not in _HARMLESS and name[:1] != "_":
            yield name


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
    if extra := getattr(fragment, "extra_content", None):
        call.members = merge(call.members, {"extra_content": extra})
    if function := fragment.function:
        call.name = function.name or call.name
        # Some versions of llama.cpp, TGI and MiniMax send the arguments as an object.
        arguments = function.arguments or ""
        call.arguments += arguments if isinstance(arguments, str) else serialize(arguments).decode()
