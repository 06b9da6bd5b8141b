"""Corrects the messages of a LangGraph graph before its next node or its checkpointer sees them.

Correcting only the chunks for the chat would be too late. A call without an id fails the tool node,
and half of a surrogate pair fails the checkpointer and the next call of the model. So a callback
changes each message in place, as LangGraph's own callback does when it assigns message ids.

The graph then continues with the messages that the chat stores.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import Any

from .._answers.values import well_formed
from ._chunks import Part, unique_ids


class RepairMessages:
    """The methods of a LangChain callback. `denials` maps declined calls to their results."""

    def __init__(self, denials: Mapping[str, str]) -> None:
        self._denials = denials

    def on_llm_end(self, response: Any, **_: object) -> None:
        for candidates in response.generations:
            self._repair([getattr(each, "message", None) for each in candidates])

    def on_chain_end(self, outputs: object, **_: object) -> None:
        self._repair(list(messages_of(outputs)))

    def _repair(self, messages: list[Any]) -> None:
        for message in messages:
            fields = message if isinstance(message, dict) else getattr(message, "__dict__", {})
            _repair_fields(fields, "content", "additional_kwargs")
            _repair_calls(
                [*(fields.get("tool_calls") or ()), *fields.get("invalid_tool_calls", ())]
            )
            # `interrupt` returns only `False`, so the tool does not know the user's reason.
            if denial := self._denials.get(fields.get("tool_call_id", "")):
                fields["content"] = denial


def messages_of(output: Any) -> Iterator[Any]:
    """The messages in the output of a node: an update, a `Command`, or a list of these."""
    if isinstance(output, list):
        for each in output:
            yield from messages_of(each)
        return
    update = output if isinstance(output, dict) else getattr(output, "update", None)
    if isinstance(update, dict) and (messages := update.get("messages")):
        # LangGraph's `Overwrite` wraps the new list.
        messages = getattr(messages, "value", messages)
        yield from messages if isinstance(messages, list) else [messages]


def _repair_calls(calls: list[Part]) -> None:
    """Keeps the dictionaries, because a `Send` may already refer to them."""
    for call, id in zip(calls, unique_ids(call.get("id") for call in calls)):
        call["id"] = id
        _repair_fields(call, *call)


def _repair_fields(fields: Part, *names: str) -> None:
    for name in fields.keys() & names:
        if (repaired := _repaired(fields[name])) != fields[name]:
            fields[name] = repaired


def _repaired(value: object) -> object:
    """Like `as_json`, but other objects remain, because they never reach the chat."""
    if isinstance(value, str):
        return well_formed(value)
    if isinstance(value, list):
        return [_repaired(each) for each in value]
    if isinstance(value, dict):
        return {_repaired(name): _repaired(each) for name, each in value.items()}
    return None if isinstance(value, float) and not math.isfinite(value) else value
