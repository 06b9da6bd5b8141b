"""Converts the events of one streamed chat completion to the chunks of a step. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Iterator

from .._answers.values import as_json
from .._client.errors import AnswerError
from ..chats._json import merge, parse
from . import _chunks as chunks
from ._chunks import Chunk, Part
from ._prompt import with_provider_members
from ._usage import Tokens, Usage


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

    def __init__(self, usage: Usage) -> None:
        self.finish_reason: str | None = None
        self._usage = usage
        self._calls: list[_Call] = []
        self._has_text = False
        self._reasoning: list[str] = []
        """The pieces of DeepSeek's `reasoning_content`, which may all be empty."""
        self._stored_pieces = 0

    def push(self, event: Any) -> Iterator[Chunk]:
        """The chunks for an event of the stream."""
        if usage := getattr(event, "usage", None):
            names = ("prompt_tokens", "completion_tokens", "total_tokens")
            tokens = Tokens.reported(*(getattr(usage, name, None) for name in names))
            yield from self._usage.report(self, tokens)
        # An event with the usage has no choice, and one of a content filter has no delta.
        for choice in (event.choices or ())[:1]:
            if choice.finish_reason is not None and not self.finish_reason:
                self.finish_reason = choice.finish_reason
            if choice.delta:
                yield from self._delta(choice.delta)

    def end(self) -> Iterator[Chunk]:
        """The chunks that complete the step."""
        if self.finish_reason is None:
            message = "the model's response ended without a finish_reason"
            raise AnswerError("not_event_stream", message)
        if self._has_text:
            yield with_provider_members({"type": "text-end", "id": "0"}, self._new_reasoning())
        else:
            yield {"type": "start-step"}
        for call, id in zip(self._calls, chunks.unique_ids(call.id for call in self._calls)):
            members = {**self._new_reasoning(), **call.members}
            yield with_provider_members(call.as_chunk(id), members)
        yield {"type": "finish-step"}

    def _delta(self, delta: Any) -> Iterator[Chunk]:
        reasoning = getattr(delta, "reasoning_content", None)
        if isinstance(reasoning, str) and (reasoning or not self._reasoning):
            self._reasoning.append(reasoning)
        if text := delta.content or delta.refusal:
            if not self._has_text:
                self._has_text = True
                yield {"type": "start-step"}
                # A stopped text needs its reasoning too.
                start = {"type": "text-start", "id": "0"}
                yield with_provider_members(start, self._new_reasoning())
            yield {"type": "text-delta", "id": "0", "delta": text}
        for fragment in delta.tool_calls or ():
            _extend(_call_of(fragment, self._calls), fragment)

    def _new_reasoning(self) -> Part:
        """The whole reasoning, unless an earlier part of the step contains it."""
        if self._stored_pieces == len(self._reasoning):
            return {}
        self._stored_pieces = len(self._reasoning)
        return {"reasoning_content": "".join(self._reasoning)}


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
        call.arguments += function.arguments or ""
