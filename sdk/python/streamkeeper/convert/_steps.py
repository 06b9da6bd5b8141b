"""Turns each new version of an answer into the chunks that change the previous version. No I/O.

Most versions only add text, a step or a result. If a version contradicts what the chat shows, the
affected steps are removed and sent again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest

from ._chunks import Chunk
from ._reasoning import reasoning_chunk


@dataclass
class Step:
    """One message of the model with the results of its calls."""

    texts: list[str] = field(default_factory=list)
    """Only an open step contains several: one for each model that streams."""
    attachments: list[Chunk] = field(default_factory=list)
    """The chunks after the text: files, tool calls and their approvals."""
    results: dict[str, Chunk] = field(default_factory=dict)
    """By the id of the call."""
    is_open: bool = False
    """Whether the text is still streaming. Only the last step can be open."""
    reasoning: str = ""
    """It precedes the text, and ends when the text begins."""

    def has_output(self) -> bool:
        """Whether the step contains more than reasoning."""
        return bool(self.texts or self.attachments)

    def is_reasoning(self) -> bool:
        """Whether the reasoning can still grow."""
        return self.is_open and not self.texts

    def call_ids(self) -> set[str]:
        """The ids of the step's tool calls."""
        return {chunk["toolCallId"] for chunk in self.attachments if "toolCallId" in chunk}


class ShownSteps:
    """The last steps of the chat's answer. Earlier steps are never changed."""

    def __init__(self, steps: Sequence[Step] = ()) -> None:
        self._steps = list(steps)

    def show(self, wanted: Sequence[Step], *, is_final: bool = False) -> Iterator[Chunk]:
        """The chunks after which the chat contains these steps. They must not change afterwards."""
        kept = 0
        while kept < min(len(self._steps), len(wanted)) and self._can_become(kept, wanted[kept]):
            kept += 1
        # Pages take the last step for the state of an answer, so an empty one must not remain.
        yield from self._retract(kept, may_leave_empty=kept < len(wanted) or not is_final)
        for index, step in enumerate(wanted):
            if index == len(self._steps):
                self._steps.append(Step(is_open=True))
                yield {"type": "start-step"}
            if self._steps[index] is not step:
                yield from _additions(self._steps[index], step)
                self._steps[index] = step

    def _can_become(self, index: int, new: Step) -> bool:
        old = self._steps[index]
        if old is new:
            return True
        if old.is_reasoning():
            return new.reasoning.startswith(old.reasoning)
        if old.reasoning != new.reasoning:
            return False
        if old.is_open:
            pairs = zip(old.texts, new.texts)
            return len(old.texts) <= len(new.texts) and all(b.startswith(a) for a, b in pairs)
        if (old.texts, old.attachments) != (new.texts, new.attachments) or new.is_open:
            return False
        # A result reaches the newest call with its id, and some providers use an id again.
        changed = {id for id, result in new.results.items() if old.results.get(id) != result}
        is_reachable = not any(changed & later.call_ids() for later in self._steps[index + 1 :])
        return is_reachable and old.results.keys() <= new.results.keys()

    def _retract(self, kept: int, *, may_leave_empty: bool) -> Iterator[Chunk]:
        surplus = self._steps[kept:]
        del self._steps[kept:]
        # After `reset-step`, the AI SDK would run a repeated call again.
        if len(surplus) == 1 and may_leave_empty and not surplus[0].call_ids():
            self._steps.append(Step(is_open=True))
            if surplus[0].has_output() or surplus[0].reasoning:
                yield {"type": "reset-step"}
        elif surplus:
            yield {"type": "remove-steps", "count": len(surplus)}


def _additions(old: Step, new: Step) -> Iterator[Chunk]:
    if old.is_reasoning() and new.reasoning:
        if not old.reasoning:
            yield reasoning_chunk("start")
        if len(new.reasoning) > len(old.reasoning):
            yield reasoning_chunk("delta", delta=new.reasoning[len(old.reasoning) :])
        if not new.is_reasoning():
            yield reasoning_chunk("end")
    for index, (text, before) in enumerate(zip_longest(new.texts, old.texts, fillvalue="")):
        if not before:
            yield {"type": "text-start", "id": str(index)}
        if len(text) > len(before):
            yield {"type": "text-delta", "id": str(index), "delta": text[len(before) :]}
    if old.is_open and not new.is_open:
        yield from ({"type": "text-end", "id": str(index)} for index in range(len(new.texts)))
        yield from new.attachments
        yield {"type": "finish-step"}
    yield from (result for id, result in new.results.items() if old.results.get(id) != result)
