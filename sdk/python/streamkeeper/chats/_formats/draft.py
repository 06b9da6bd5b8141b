"""Folds the chunks of the AI SDK into a message, as its `readUIMessageStream` does."""

from __future__ import annotations

from typing import Any

from .._json import Members, are_texts, member, merge, omit, pick
from .._types import Message
from .calls import is_call, last_step, parts_of

_WHOLE_PARTS = (
    "file",
    "reasoning-file",
    "source-url",
    "source-document",
    "custom",
    "steering-message",
)
_STATE_MEMBERS = ("output", "errorText", "rawInput", "inputEncoding", "preliminary")


class PartsDraft:
    """An answer of parts. It survives a chunk that does not fit."""

    def __init__(self, id: str, base: Message | None) -> None:
        self.error: str | None = None
        self._message: Message = {**(base or {}), "id": id, "role": "assistant"}
        self._parts = [dict(part) for part in parts_of(base)]
        self._open: dict[tuple[str, str], Members] = {}

    def messages(self) -> list[Message]:
        """The answer so far."""
        # Anthropic's package begins each answer with a custom part.
        is_empty = all(
            part.get("type") == "step-start"
            or part.get("kind") == "anthropic.message_start"
            or part.get("text") == ""
            for part in self._parts
        )
        return (
            [] if is_empty else [{**self._message, "parts": [dict(part) for part in self._parts]}]
        )

    def push(self, event: Any) -> bool:
        """Returns whether the chunk is known and fits."""
        kind = str(member(event, "type"))
        family, _, phase = kind.partition("-")
        if family in ("text", "reasoning") and phase in ("start", "delta", "end"):
            return self._text(family, phase, event)
        if family == "tool":
            return (
                self._input(phase, event)
                if phase.startswith("input-")
                else self._outcome(phase, event)
            )
        if kind.startswith("data-"):
            self._data(event)
        elif kind in _WHOLE_PARTS:
            self._add(pick(event, *event))
        else:
            return self._control(kind, event)
        return True

    def _control(self, kind: str, chunk: Members) -> bool:
        if kind in ("start", "finish", "message-metadata"):
            if chunk.get("messageMetadata") is not None:
                self._message["metadata"] = merge(
                    self._message.get("metadata"), chunk["messageMetadata"]
                )
        elif kind == "start-step":
            self._add({"type": "step-start"})
        elif kind == "finish-step":
            self._finish_step(chunk)
        elif kind == "reset-step":
            del self._parts[len(self._parts) - len(last_step(self._parts)) :]
            self._open.clear()
        elif kind == "remove-steps":
            return self._remove_steps(chunk.get("count"))
        elif kind == "error" and self.error is None:
            self.error = (
                chunk["errorText"] if are_texts(chunk.get("errorText")) else "The answer failed."
            )
        elif kind == "abort" and self.error is None:
            self.error = "The answer was aborted."
        else:
            return kind in ("error", "abort")
        return True

    def _finish_step(self, chunk: Members) -> None:
        """Records when the model has seen a background tool as running, and when its result."""
        for result in _list_of(chunk.get("runningToolResults")):
            id = member(result, "toolCallId")
            calls = [
                n for n, it in enumerate(self._parts) if is_call(it) and it["toolCallId"] == id
            ]
            if calls:
                self._add_to_step(calls[-1], "runningToolResults", result)
        for id in _list_of(chunk.get("lateToolCallIds")):
            self._add_to_step(len(self._parts), "lateToolCallIds", id)

    def _add_to_step(self, index: int, name: str, value: object) -> None:
        """Extends a list in the last `step-start` before an index."""
        starts = [part for part in self._parts[:index] if part.get("type") == "step-start"]
        if starts:
            starts[-1][name] = [*_list_of(starts[-1].get(name)), value]

    def _remove_steps(self, count: Any) -> bool:
        starts = [index for index, it in enumerate(self._parts) if it.get("type") == "step-start"]
        if isinstance(count, bool) or count not in range(1, len(starts) + 1):
            return False
        del self._parts[starts[-int(count)] :]
        self._open.clear()
        return True

    def _text(self, family: str, phase: str, chunk: Members) -> bool:
        if not isinstance(chunk.get("id"), str):
            return False
        key = family, chunk["id"]
        if phase == "start":
            identity = pick(chunk, "id") if family == "reasoning" else {}
            self._open[key] = self._add(
                {"type": family, **identity, "text": "", "state": "streaming"}
            )
        part = self._open.get(key)
        if not part or (phase == "delta" and not isinstance(chunk.get("delta"), str)):
            return False
        part.update(pick(chunk, "providerMetadata"))
        if phase == "delta":
            _extend(part, "text", chunk["delta"])
        elif phase == "end":
            part.update(pick(chunk, "citations"), state="done")
            del self._open[key]
        return True

    def _data(self, chunk: Members) -> None:
        if chunk.get("transient"):
            return
        same = (
            part
            for part in self._parts
            if part.get("type") == chunk["type"] and part.get("id") == chunk["id"]
        )
        if are_texts(chunk.get("id")) and (part := next(same, None)):
            part["data"] = chunk.get("data")
        else:
            self._add(dict(chunk))

    def _input(self, phase: str, chunk: Members) -> bool:
        id, name = chunk.get("toolCallId"), chunk.get("toolName")
        # Some providers use the id of a call again in a later step.
        call = next(
            (part for part in last_step(self._parts) if is_call(part) and part["toolCallId"] == id),
            None,
        )
        if phase == "input-delta":
            if (
                not call
                or call.get("state") != "input-streaming"
                or not are_texts(chunk.get("inputTextDelta"))
            ):
                return False
            _extend(call, "rawInput", chunk["inputTextDelta"])
            return True
        if phase not in ("input-start", "input-available", "input-error") or not are_texts(
            id, name
        ):
            return False
        call = call or self._add(
            {"type": "dynamic-tool" if chunk.get("dynamic") else "", "toolCallId": id}
        )
        call.update(
            {"toolName": name} if call["type"] == "dynamic-tool" else {"type": f"tool-{name}"}
        )
        if phase == "input-start":
            _enter(call, "input-streaming", chunk, "title", "inputEncoding")
        elif phase == "input-available":
            _enter(call, phase, chunk, "title", input=chunk.get("input"))
        else:
            _enter(call, "output-error", chunk, "errorText", input=chunk.get("input"))
        return True

    def _outcome(self, phase: str, chunk: Members) -> bool:
        def is_meant(call: Members) -> bool:
            if phase == "approval-response":
                return "approval" in call and member(call["approval"], "id") == chunk.get(
                    "approvalId"
                )
            return call.get("toolCallId") == chunk.get("toolCallId")

        call = next(
            (part for part in reversed(self._parts) if is_call(part) and is_meant(part)), None
        )
        if not call:
            return False
        if phase == "approval-response":
            approval = merge(call["approval"], pick(chunk, "approved", "reason"))
            _enter(call, "approval-responded", chunk, approval=approval)
        elif phase == "approval-request":
            call.update(state="approval-requested", approval=_approval_of(chunk))
        elif phase == "output-available":
            _enter(call, phase, chunk, "preliminary", output=chunk.get("output"))
        elif phase == "output-error":
            _enter(call, phase, chunk, "errorText")
        elif phase == "output-denied":
            call["state"] = phase
        else:
            return False
        return True

    def _add(self, part: Members) -> Members:
        self._parts.append(part)
        return part


def _list_of(value: object) -> list[Any]:
    return value if isinstance(value, list) else []


def _extend(part: Members, name: str, more: str) -> None:
    # CPython extends a string without a copy only if a local variable is its one reference.
    text = part.pop(name, "")
    text += more
    part[name] = text


def _enter(call: Members, state: str, chunk: Members, *copied: str, **members: object) -> None:
    """Changes the state of a call."""
    for name in _STATE_MEMBERS:
        call.pop(name, None)
    call.update(pick(chunk, *copied, "providerExecuted", "toolMetadata"), state=state, **members)
    if (metadata := chunk.get("providerMetadata")) is not None:
        call[
            "resultProviderMetadata" if state.startswith("output-") else "callProviderMetadata"
        ] = metadata


def _approval_of(chunk: Members) -> Members:
    names = {"approvalId": "id", "approvalDescriptor": "descriptor", "reason": "requestReason"}
    given = pick(chunk, *names, "signature", "isAutomatic")
    if "inputSchemaInput" in chunk:
        given["inputSchemaInput"] = chunk["inputSchemaInput"]
    approval = {names.get(name, name): value for name, value in given.items()}
    return approval if approval.get("isAutomatic") else omit(approval, "isAutomatic")
