"""Adds up the tokens that providers report during one run. No I/O."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from typing import NamedTuple

from ._chunks import Chunk


class Tokens(NamedTuple):
    """The usage of one model call. Some providers count reasoning only in the total."""

    input: int = 0
    output: int = 0
    total: int = 0

    @classmethod
    def reported(cls, input: int | None, output: int | None, total: int | None) -> Tokens:
        """Completes a provider's figures."""
        return cls(input or 0, output or 0, total or (input or 0) + (output or 0))

    def plus(self, other: Tokens) -> Tokens:
        """The sum of each figure."""
        return Tokens(*(mine + theirs for mine, theirs in zip(self, other)))


class Usage:
    """The usage of all model calls of one run. Earlier runs of the answer do not count."""

    def __init__(self) -> None:
        self._calls: dict[Hashable, Tokens] = {}

    def report(self, call: Hashable, tokens: Tokens) -> Iterator[Chunk]:
        """Replaces the usage of a call, and yields the new sum for the message's metadata."""
        if self._calls.get(call) == tokens:
            return
        self._calls[call] = tokens
        sums = map(sum, zip(*self._calls.values()))
        usage = dict(zip(("inputTokens", "outputTokens", "totalTokens"), sums))
        yield {"type": "message-metadata", "messageMetadata": {"usage": usage}}
