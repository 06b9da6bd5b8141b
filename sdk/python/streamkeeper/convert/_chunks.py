"""Builds the AI SDK's chunks from a model's output."""

from __future__ import annotations

import secrets
from contextlib import asynccontextmanager
from typing import Any, AsyncGenerator, AsyncIterator, Dict, Iterable, Iterator, TypeVar

T = TypeVar("T")

Chunk = Dict[str, Any]


class Steps:
    """Marks where each call of the model begins and ends, and where its text does."""

    def __init__(self) -> None:
        self.has_text = False
        """Whether the current step has sent text."""
        self._is_open = False

    def text(self, delta: str | None) -> Iterator[Chunk]:
        """The chunks for more text of the current step."""
        if not delta:
            return
        yield from self._begin()
        if not self.has_text:
            self.has_text = True
            yield {"type": "text-start", "id": "0"}
        yield {"type": "text-delta", "id": "0", "delta": delta}

    def end(self, chunks: list[Chunk]) -> Iterator[Chunk]:
        """Ends the current step, with the chunks of its tool calls and files."""
        yield from self._begin()
        if self.has_text:
            yield {"type": "text-end", "id": "0"}
        yield from chunks
        self.has_text = self._is_open = False
        yield {"type": "finish-step"}

    def _begin(self) -> Iterator[Chunk]:
        if not self._is_open:
            self._is_open = True
            yield {"type": "start-step"}


def unique_ids(ids: Iterable[str | None]) -> list[str]:
    """The ids for the calls of one step. The chat would merge calls with equal or missing ids."""
    unique: list[str] = []
    for id in ids:
        unique.append(id if id and id not in unique else f"call_{secrets.token_hex(12)}")
    return unique


def tool_call(id: str, name: str | None, arguments: object) -> Chunk:
    """A call of the model. A malformed call fails, and the model sees the error."""
    # Providers refuse a prompt in which a call has no name.
    call = {"toolCallId": id, "toolName": name or "unknown", "input": arguments}
    if name and isinstance(arguments, dict):
        return {"type": "tool-input-available", **call}
    error = "The arguments are not a JSON object." if name else "The call names no tool."
    return {"type": "tool-input-error", **call, "errorText": error}


def tool_output(id: str, output: object) -> Chunk:
    """The result of a call."""
    return {"type": "tool-output-available", "toolCallId": id, "output": output}


def tool_error(id: str, text: str) -> Chunk:
    """The failure of a call. The user and the model both see the text."""
    return {"type": "tool-output-error", "toolCallId": id, "errorText": text}


def tool_denial(id: str) -> Chunk:
    """The end of a call that the user has declined."""
    return {"type": "tool-output-denied", "toolCallId": id}


def approval_request(id: str, approval_id: str) -> Chunk:
    """Asks the user to approve a call."""
    return {"type": "tool-approval-request", "toolCallId": id, "approvalId": approval_id}


@asynccontextmanager
async def aclosing(generator: AsyncGenerator[T, None]) -> AsyncIterator[AsyncGenerator[T, None]]:
    """`contextlib.aclosing` of Python 3.10. After a stop, it closes the model's connection."""
    try:
        yield generator
    finally:
        await generator.aclose()
