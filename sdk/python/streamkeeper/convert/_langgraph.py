"""Answers a turn with a LangGraph graph whose state has `messages`.

A checkpoint would be a second history, which misses edits, removals and stopped text. So each
answer runs in a new LangGraph thread that is filled from the chat. The thread is deleted at the end
of the answer, unless a tool waits for an approval. The id of that approval names the thread.
"""

from __future__ import annotations

import importlib
import secrets
from typing import Any, AsyncGenerator, Iterator, Mapping, Sequence

from .._answers.names import Name
from .._client.errors import AnswerError
from .._client.options import require
from ..chats import Turn
from . import _chunks as chunks
from ._chunks import Chunk, Steps, aclosing
from ._prompt import Part, calls_of, denial_text, to_openai
from ._repair import messages_of, repairing_callback

_CHAT = "streamkeeper_chat"
"""The member of a checkpoint's metadata that names its chat."""


async def langgraph_answer(
    turn: Turn,
    graph: Any,
    *,
    state: Mapping[str, Any] | None = None,
    config: Mapping[str, Any] | None = None,
    **options: Any,
) -> AsyncGenerator[Chunk, None]:
    """Runs the graph until it ends, or until a tool waits for the user's approval.

    A tool asks with `interrupt({"toolCallId": id})`, which returns whether the user has approved.
    Only that needs a checkpointer. After a denial, the model sees the denial and the user's reason
    instead of the tool's result.

    Args:
        turn: The argument of `answer`.
        graph: A compiled graph.
        state: The graph's other input, besides `messages`.
        config: LangGraph's configuration. Its `thread_id` is replaced.
        options: Further arguments of `astream`, such as `context`.
    """
    checkpointer = graph.checkpointer
    decided = _decided_calls(turn)
    thread = decided[0]["approval"]["id"].partition(":")[0] if decided else secrets.token_hex(16)
    config = _configure(config or {}, thread, turn.name)
    converter = _Converter(decided)
    # `with_config` adds callbacks. Those in the `config` of a call may replace the graph's own.
    graph = graph.with_config(callbacks=config.pop("callbacks", None))
    graph = graph.with_config(callbacks=[repairing_callback(converter.denials)])
    is_waiting = False
    try:
        yield {"type": "start"}
        if decided:
            input = await _resume(graph, config, decided, converter)
        else:
            # An approval that the user has passed over can no longer be answered.
            await delete_checkpoints(graph, turn.name)
            input = {**(state or {}), "messages": _fill(turn, converter)}
        stream = graph.astream(input, config, stream_mode=["messages", "updates"], **options)
        async with aclosing(stream):
            async for mode, data in stream:
                for chunk in converter.convert(mode, data):
                    yield chunk
        requests = converter.approval_requests(thread)
        require(checkpointer or not requests, "approvals need a graph with a checkpointer")
        for chunk in [*requests, {"type": "finish"}]:
            yield chunk
        is_waiting = bool(requests)
    finally:
        if checkpointer and not is_waiting:
            await checkpointer.adelete_thread(thread)


async def delete_checkpoints(graph: Any, name: Name) -> None:
    """Deletes the checkpoints of a chat's unanswered approval, which contain its whole prompt.

    Call it after `chats.delete` and `chats.remove`. The next question of the chat also does it.
    """
    if checkpointer := graph.checkpointer:
        found = checkpointer.alist(None, filter={_CHAT: _path(name)})
        for thread in {each.config["configurable"]["thread_id"] async for each in found}:
            await checkpointer.adelete_thread(thread)


def _path(name: Name) -> str:
    if isinstance(name, str) or not isinstance(name, Sequence):
        return str(name)
    return "/".join(map(str, name))


def _configure(config: Mapping[str, Any], thread: str, name: Name) -> dict[str, Any]:
    return {
        **config,
        "configurable": {**config.get("configurable", {}), "thread_id": thread},
        "metadata": {**config.get("metadata", {}), _CHAT: _path(name)},
    }


def _decided_calls(turn: Turn) -> list[Part]:
    """The calls whose approval this turn has answered."""
    calls = calls_of(turn.messages[-1]["parts"]) if turn.kind == "continue" else []
    return [call for call in calls if call["state"] == "approval-responded"]


def _fill(turn: Turn, converter: _Converter) -> list[Any]:
    prompt = [{**each, "id": f"chat-{n}"} for n, each in enumerate(to_openai(turn.messages))]
    converter.known.update(message["id"] for message in prompt)
    return prompt


async def _resume(graph: Any, config: Any, decided: list[Part], converter: _Converter) -> Any:
    snapshot = await graph.aget_state(config)
    if not snapshot.interrupts:
        advice = "All workers must share one persistent checkpointer"
        raise AnswerError("refused", f"the checkpoint of this approval is gone. {advice}")
    converter.known.update(message.id for message in snapshot.values["messages"])
    approvals = [call["approval"] for call in decided]
    resume = {each["id"].partition(":")[2]: each["approved"] for each in approvals}
    return importlib.import_module("langgraph.types").Command(resume=resume)


class _Converter:
    """Takes text from the stream mode `messages`, and everything else from `updates`."""

    def __init__(self, decided: list[Part]) -> None:
        self.known: set[str] = set()
        """The ids of the messages in the chat. A node may return them again."""
        denied = [call for call in decided if not call["approval"]["approved"]]
        self.denials = {call["toolCallId"]: denial_text(call) for call in denied}
        """The text for the model of each declined call, until the call has ended."""
        self._decided = {call["toolCallId"] for call in decided}
        self._steps = Steps()
        self._open_calls: set[str] = set()
        self._interrupts: dict[str, Any] = {}

    def convert(self, mode: str, data: Any) -> Iterator[Chunk]:
        if mode == "messages":
            if data[0].type == "AIMessageChunk":
                yield from self._steps.text(data[0].text)
            return
        self._interrupts.update((each.id, each.value) for each in data.get("__interrupt__", ()))
        as_objects = importlib.import_module("langchain_core.messages").convert_to_messages
        for message in as_objects(messages_of(list(data.values()))):
            if message.id in self.known:
                continue
            if message.id:
                self.known.add(message.id)
            if message.type in ("ai", "AIMessageChunk"):
                yield from self._model_message(message)
            elif message.type == "tool":
                yield self._tool_message(message)

    def approval_requests(self, thread: str) -> list[Chunk]:
        requests = []
        shown_calls = self._open_calls | self._decided
        for id, value in self._interrupts.items():
            call = value.get("toolCallId") if isinstance(value, dict) else None
            require(call, 'a chat supports only interrupt({"toolCallId": id})')
            require(
                str(call) in shown_calls,
                f"the interrupt names the call {call!r}, which is not open in the chat. "
                "A call inside a subgraph cannot ask for an approval",
            )
            self._open_calls.discard(str(call))
            requests.append(chunks.approval_request(str(call), f"{thread}:{id}"))
        # LangGraph reports only the first interrupt of a task, so the other calls would be stuck.
        require(
            not (requests and self._open_calls),
            "a tool with an approval must run in a task of its own: use one Send for each call",
        )
        return requests

    def _model_message(self, message: Any) -> Iterator[Chunk]:
        if not self._steps.has_text:
            yield from self._steps.text(message.text)
        self._open_calls.update(call["id"] for call in message.tool_calls)
        calls = [*message.tool_calls, *message.invalid_tool_calls]
        images = [block for block in message.content_blocks if block["type"] == "image"]
        yield from self._steps.end(
            [
                *(_file(image) for image in images if "url" in image or "base64" in image),
                *(chunks.tool_call(call["id"], call["name"], call["args"]) for call in calls),
            ]
        )

    def _tool_message(self, message: Any) -> Chunk:
        id = message.tool_call_id
        self._open_calls.discard(id)
        # Some providers use the id again in a later step.
        if self.denials.pop(id, None):
            return chunks.tool_denial(id)
        if message.status == "error":
            return chunks.tool_error(id, message.text)
        return chunks.tool_output(id, message.content)


def _file(image: Part) -> Chunk:
    media_type = image.get("mime_type", "image/png")
    url = image.get("url") or f"data:{media_type};base64,{image['base64']}"
    return {"type": "file", "mediaType": media_type, "url": url}
