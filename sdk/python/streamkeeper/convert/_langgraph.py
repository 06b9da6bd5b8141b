"""Answers a turn with a LangGraph graph whose state has `messages`.

A checkpoint would be a second history, which misses edits, removals and stopped text. So each
answer runs in a new LangGraph thread that is filled from the chat. The thread is deleted at the end
of the answer, unless a tool waits for an approval. The id of that approval names the thread.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import secrets
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing
from typing import Any

from .._answers.errors import AnswerError
from .._answers.names import Name
from .._answers.options import require
from .._client.tasks import spawn
from ..chats import Turn
from ._chunks import Chunk, Part
from ._ending import continued_answer, finish_chunk, mark_ending
from ._files import MEDIA_TYPES
from ._graph_messages import graph_input
from ._graph_run import GraphRun
from ._model_calls import ModelCalls
from ._prompt import calls_of, convert_messages
from ._reasoning import without_shown_reasoning
from ._repair import RepairMessages
from ._turns import Prompt

_CHAT = "streamkeeper_chat"
"""The member of a checkpoint's metadata that names its chat."""


async def langgraph_answer(
    turn: Turn,
    graph: Any,
    *,
    state: Mapping[str, Any] | None = None,
    config: Mapping[str, Any] | None = None,
    media_types: Collection[str] = MEDIA_TYPES,
    prompt: Prompt | None = None,
    send_reasoning: bool = False,
    **options: Any,
) -> AsyncGenerator[Chunk, None]:
    """Runs the graph until it ends, or until a tool waits for the user's approval.

    The stored answer equals the graph's final messages after the history, even if other text has
    streamed before. The message's metadata contains the `usage` of this run's model calls. If
    the token limit, a content filter or a failure has ended the last AI message, the metadata also
    contains `isPartial` and `finishReason`. Content without a part, such as audio, is omitted and
    logged as a warning.

    * If the graph changes, removes, trims or summarizes messages of the answer, the chat does the
      same, even to tool calls that have run. Changes of the earlier history are ignored.
    * The text of a call whose result stays out of `messages` is shown until the next change of the
      state. But if the graph adds no AI message, and keeps streamed text in another member of its
      state, that text is stored.
    * The text of a call with the tag `nostream` appears when the run ends, if `messages` still
      contains it. Its reasoning never appears.
    * Parallel nodes have separate texts, and the messages of a subgraph appear when it ends.
    * A tool call with a repeated or missing id receives a new one, also in the graph.

    If a change reaches a tool call or an earlier step, the asking tab leaves the AI SDK's request
    and follows the answer as other tabs do. The SDK then calls `onFinish` early, with `isAbort`.

    `messages` may have another reducer than `add_messages`, such as `operator.add`. The history
    then arrives as message objects if the annotation names their class, as `list[AnyMessage]` does,
    and as dictionaries otherwise.

    A tool asks with `interrupt({"toolCallId": id})`, which returns whether the user has approved.
    Only that needs a checkpointer. After a denial, the model sees the denial and the user's reason
    instead of the tool's result.

    Any other interrupt fails the answer. So does one inside a subgraph, because the chat has not
    received that call yet, and one in a task with two calls, because LangGraph reports only a
    task's first interrupt. A breakpoint such as `interrupt_before` ends the answer, and the graph
    does not resume.

    Args:
        turn: The argument of `answer`.
        graph: A compiled graph.
        state: The graph's other input, besides `messages`.
        config: LangGraph's configuration. Its `thread_id` is replaced.
        media_types: The types of the files that the model receives. Others become a note.
        prompt: Takes the history, and returns the messages for the model. Pass `to_prompt`, or a
            function that calls it. The answer then also passes through `mark_ending`.
        send_reasoning: Whether the answer contains the reasoning of its AI messages as reasoning
            parts. They are for pages: neither `prompt` nor the graph receives them.
        options: Further arguments of `astream`, such as `context`.
    """
    messages = without_shown_reasoning(turn.messages)
    history = convert_messages(prompt(messages) if prompt else messages, media_types)
    answer = _run_graph(turn, graph, history, state or {}, config or {}, options, send_reasoning)
    async with aclosing(mark_ending(answer) if prompt else answer) as output:
        async for chunk in output:
            yield chunk


async def _run_graph(
    turn: Turn,
    graph: Any,
    prompt: list[Part],
    state: Mapping[str, Any],
    given_config: Mapping[str, Any],
    options: Mapping[str, Any],
    send_reasoning: bool,
) -> AsyncGenerator[Chunk, None]:
    checkpointer = graph.checkpointer
    decided = _decided_calls(turn)
    thread = decided[0]["approval"]["id"].partition(":")[0] if decided else secrets.token_hex(16)
    config = _configure(given_config, thread, turn.name)
    question = next((it["content"] for it in reversed(prompt) if it["role"] == "user"), None)
    run = GraphRun(question, send_reasoning=send_reasoning)
    # `with_config` adds callbacks. Those in the `config` of a call may replace the graph's own.
    graph = graph.with_config(callbacks=config.pop("callbacks", None))
    graph = graph.with_config(callbacks=[_callback_class(RepairMessages)(run.denials)])
    is_waiting = False
    try:
        yield {"type": "start"}
        if decided:
            run.resume(await _checkpointed(graph, config), turn.messages[-1]["parts"])
            input = _resume_command(decided)
        else:
            # An approval that the user has passed over can no longer be answered.
            await delete_checkpoints(graph, turn.name)
            input = {**state, "messages": graph_input(prompt, graph)}
        async with aclosing(_events(graph, input, config, options, send_reasoning)) as events:
            async for event in events:
                for chunk in run.convert(event):
                    yield chunk
        for chunk in run.finish():
            yield chunk
        requests = run.approval_requests(thread)
        require(checkpointer or not requests, "approvals need a graph with a checkpointer")
        for chunk in [*requests, finish_chunk(run.finish_reason(), continued_answer(turn))]:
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


async def _checkpointed(graph: Any, config: Any) -> Any:
    """The messages of a graph that waits for an approval."""
    snapshot = await graph.aget_state(config)
    if not snapshot.interrupts:
        advice = "All workers must share one persistent checkpointer"
        raise AnswerError("refused", f"the checkpoint of this approval is gone. {advice}")
    return snapshot.values["messages"]


def _resume_command(decided: list[Part]) -> Any:
    approvals = [call["approval"] for call in decided]
    resume = {each["id"].partition(":")[2]: each["approved"] for each in approvals}
    return importlib.import_module("langgraph.types").Command(resume=resume)


async def _events(
    graph: Any, input: object, config: Any, options: Mapping[str, Any], send_reasoning: bool
) -> AsyncGenerator[object, None]:
    """Runs the graph in a task, so that the events of its model calls arrive while a node runs."""
    # The queue holds at most the model output of one superstep, because `pump` waits for it.
    queue: asyncio.Queue[object] = asyncio.Queue()
    loop = asyncio.get_running_loop()

    def report(event: object) -> None:
        loop.call_soon_threadsafe(queue.put_nowait, event)

    async def pump() -> None:
        observer = _callback_class(ModelCalls)(report, send_reasoning)
        observed = graph.with_config(callbacks=[observer])
        # The mode `messages` makes the models stream, also in `invoke`.
        modes = ["messages", "updates", "values"]
        stream = observed.astream(input, config, stream_mode=modes, **options)
        async with aclosing(stream):
            async for mode, data in stream:
                if mode != "messages":
                    queue.put_nowait((mode, data))
                    await queue.join()

    task = spawn(pump(), None)
    task.add_done_callback(report)
    try:
        while (event := await queue.get()) is not task:
            yield event
            queue.task_done()
        task.result()
    finally:
        task.cancel()
        await asyncio.wait([task])


@functools.cache
def _callback_class(methods: type) -> type:
    """Adds LangChain's base class, which this package cannot import at its start."""
    base = importlib.import_module("langchain_core.callbacks").BaseCallbackHandler
    return type(methods.__name__, (methods, base), {"run_inline": True})
