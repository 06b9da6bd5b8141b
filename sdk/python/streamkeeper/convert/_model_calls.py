"""Observes each model call of a graph: in nodes, tools and subgraphs, and with any tag.

The stream mode `messages` would not suffice. It omits the usage of hidden calls, and does not
distinguish a retry from the attempt before it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from ._graph_messages import reasoning_of
from ._usage import Tokens


@dataclass(frozen=True)
class TextSoFar:
    """The text that the newest model call of a task has streamed."""

    task: str
    text: str


@dataclass(frozen=True)
class ReasoningSoFar:
    """The reasoning that the newest model call of a task has streamed."""

    task: str
    text: str


@dataclass(frozen=True)
class HiddenText:
    """The result of a call with the tag `nostream`."""

    text: str


@dataclass(frozen=True)
class HiddenReasoning:
    """The reasoning of a call with the tag `nostream`."""

    text: str


@dataclass(frozen=True)
class UsageSoFar:
    """The usage that the provider has reported for a call."""

    call: UUID
    tokens: Tokens


@dataclass
class _Call:
    task: str
    is_hidden: bool
    is_in_subgraph: bool
    """A subgraph may keep its messages to itself, so its text does not stream."""
    text: str = ""
    reasoning: str = ""
    tokens: Tokens | None = None


class ModelCalls:
    """The methods of a LangChain callback. A node that is not `async` calls them in its thread."""

    def __init__(self, report: Callable[[object], object], with_reasoning: bool) -> None:
        self._report = report
        self._with_reasoning = with_reasoning
        self._calls: dict[UUID, _Call] = {}
        self._newest: dict[str, UUID] = {}
        """By task, the last call that has begun to stream text."""
        self._newest_reasoning: dict[str, UUID] = {}

    def on_chat_model_start(
        self,
        *_: object,
        run_id: UUID,
        tags: Sequence[str] | None = None,
        metadata: Mapping[str, Any] | None = None,
        **__: object,
    ) -> None:
        place = metadata or {}
        task = place.get("langgraph_checkpoint_ns", "")
        is_in_subgraph = task.count("|") > _enclosing_calls(place.get("langgraph_path", ()))
        self._calls[run_id] = _Call(task, "nostream" in (tags or ()), is_in_subgraph)

    def on_llm_new_token(self, *_: object, run_id: UUID, chunk: Any = None, **__: object) -> None:
        call = self._calls.get(run_id)
        if not call or not (message := getattr(chunk, "message", None)):
            return
        if tokens := _tokens_of(message):
            call.tokens = _with_chunk(call.tokens or Tokens(), tokens)
            self._report(UsageSoFar(run_id, call.tokens))
        if call.is_hidden or call.is_in_subgraph:
            return
        if self._with_reasoning and (reasoning := reasoning_of(message)):
            self._add_reasoning(run_id, call, reasoning)
        if message.text:
            self._add_text(run_id, call, message.text)

    def _add_reasoning(self, run_id: UUID, call: _Call, text: str) -> None:
        if not call.reasoning:
            self._newest_reasoning[call.task] = run_id
        call.reasoning += text
        if self._newest_reasoning[call.task] == run_id:
            self._report(ReasoningSoFar(call.task, call.reasoning))

    def _add_text(self, run_id: UUID, call: _Call, text: str) -> None:
        if not call.text:
            self._newest[call.task] = run_id
        call.text += text
        if self._newest[call.task] == run_id:
            self._report(TextSoFar(call.task, call.text))

    def on_llm_end(self, response: Any, *, run_id: UUID, **_: object) -> None:
        if not (call := self._calls.pop(run_id, None)):
            return
        messages = [each.message for candidates in response.generations for each in candidates]
        # Each candidate repeats the usage of the whole call.
        if messages and not call.tokens and (tokens := _tokens_of(messages[0])):
            self._report(UsageSoFar(run_id, tokens))
        for message in messages:
            if call.is_hidden and message.text.strip():
                self._report(HiddenText(message.text.strip()))
            if call.is_hidden and self._with_reasoning and (reasoning := reasoning_of(message)):
                self._report(HiddenReasoning(reasoning))

    def on_llm_error(self, *_: object, run_id: UUID, **__: object) -> None:
        self._calls.pop(run_id, None)


def _enclosing_calls(path: Sequence[Any]) -> int:
    """The number of `@task` functions around a call. Like a subgraph, each adds to the namespace.

    The path of such a function is `(kind, path of its caller, index, True)`.
    """
    return 1 + _enclosing_calls(path[1]) if len(path) == 4 and path[3] is True else 0


def _tokens_of(message: Any) -> Tokens | None:
    usage = getattr(message, "usage_metadata", None)
    # LangChain's cache returns the usage of the original call, with this cost.
    if not usage or usage.get("total_cost") == 0:
        return None
    return Tokens.reported(*map(usage.get, ("input_tokens", "output_tokens", "total_tokens")))


def _with_chunk(so_far: Tokens, chunk: Tokens) -> Tokens:
    """A chunk contains an increment, unless it repeats the input: then it is a running total."""
    return chunk if chunk.input and so_far.input else so_far.plus(chunk)
