"""Decides what the chat shows while a graph runs. No I/O.

The graph's state is the truth: the answer consists of its messages after the history. Streamed text
is only a preview, which the next state confirms or replaces. If a graph never adds an answer to
`messages`, the answer is the streamed text that it keeps in other members of its state.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from .._answers.options import require
from .._client.tasks import logger
from . import _chunks as chunks
from ._chunks import Chunk, Part
from ._graph_messages import (
    Approvals,
    answer_of,
    approvals_of,
    as_objects,
    finish_reason_of,
    omitted_kinds,
    steps_of,
    texts_in,
)
from ._model_calls import HiddenReasoning, HiddenText, ReasoningSoFar, TextSoFar, UsageSoFar
from ._prompt import calls_of, denial_text
from ._repair import messages_of
from ._steps import ShownSteps, Step
from ._usage import Usage


class GraphRun:
    """Converts the events of one run. `question` is the content of the user's last message."""

    def __init__(self, question: object, *, send_reasoning: bool) -> None:
        self.denials: dict[str, str] = {}
        """The text for the model of each declined call, until the call has ended."""
        self._question = question
        self._send_reasoning = send_reasoning
        self._approvals: Approvals = {}
        self._state: list[Any] | None = None
        """The messages of the newest state. `None` if the graph has reported none."""
        self._other_members: list[object] = []
        """The values of that state besides `messages`."""
        self._early_results: list[Any] = []
        """The messages of tools whose parallel tasks have not all ended."""
        self._steps: list[Step] = []
        self._previews: dict[str, str] = {}
        self._reasoning: ReasoningSoFar | None = None
        """The preview of the first task that has begun to reason."""
        self._past_previews: list[str] = []
        self._has_answered = False
        """Whether `messages` has ever contained a step of the answer."""
        self._hidden_texts: set[str] = set()
        self._hidden_reasoning: set[str] = set()
        """It never appears, because it may quote a draft that a guard has replaced."""
        self._seen_texts: set[str] = set()
        self._shown = ShownSteps()
        self._usage = Usage()
        self._interrupts: dict[str, Any] = {}
        self._is_resumed = False
        self._skips_state = False

    def resume(self, messages: Any, stored_parts: Sequence[Part]) -> None:
        """Continues from the messages of a checkpoint, which the chat already shows."""
        self._state = as_objects(messages)
        stored_calls = calls_of(stored_parts)
        self._approvals = approvals_of(self._answer(), stored_calls)
        shown = {part["text"] for part in stored_parts if part["type"] == "reasoning"}
        self._hidden_reasoning = {step.reasoning for step in self._all_steps()} - shown
        self._steps = self._steps_with_output()
        self._shown = ShownSteps(self._steps)
        self._is_resumed = True
        self._has_answered = True
        # LangGraph first repeats the checkpoint, without the tasks that ended beside the interrupt.
        self._skips_state = True
        for call in stored_calls:
            if call["state"] == "approval-responded" and not call["approval"]["approved"]:
                self.denials[call["toolCallId"]] = denial_text(call)

    def convert(self, event: Any) -> Iterator[Chunk]:
        """Takes an event of `ModelCalls`, or of the stream modes `values` and `updates`."""
        if isinstance(event, UsageSoFar):
            yield from self._usage.report(event.call, event.tokens)
        elif isinstance(event, HiddenText):
            self._hidden_texts.add(event.text)
        elif isinstance(event, HiddenReasoning):
            self._hidden_reasoning.add(event.text)
        elif isinstance(event, ReasoningSoFar):
            # A change before streaming text would send that text again with each token.
            if not self._previews and (self._reasoning or event).task == event.task:
                self._reasoning = event
        elif isinstance(event, TextSoFar):
            self._previews[event.task] = event.text
        else:
            mode, data = event
            (self._take_state if mode == "values" else self._take_update)(data)
        reasoning = self._reasoning.text if self._reasoning else ""
        preview = Step(list(self._previews.values()), is_open=True, reasoning=reasoning)
        has_preview = preview.texts or preview.reasoning
        yield from self._shown.show([*self._steps, preview] if has_preview else self._steps)

    def finish(self) -> Iterator[Chunk]:
        """The chunks after which the chat equals the graph's last state."""
        if self._state is None:
            require(self._previews, "the graph's state has no `messages`, so it has no answer")
            self._steps = [Step([text]) for text in self._previews.values()]
        elif self._has_answered:
            self._steps = self._steps_with_output()
        else:
            self._steps = self._steps_outside_messages()
        require(
            self._steps or not self._is_resumed,
            "the graph has removed the whole answer after an approval, which a chat cannot store. "
            "Add an AI message in its place",
        )
        if not self._steps and (self._seen_texts or self._previews):
            logger.warning(
                "the answer is empty, because the graph kept no AI message in `messages`"
            )
        chunks.warn_of_omitted(omitted_kinds(self._answer()))
        # The token limit may end the last message while the model is still reasoning.
        last = [step for step in self._all_steps()[-1:] if step.reasoning and not step.has_output()]
        steps = self._steps if self._interrupts else [*self._steps, *last]
        yield from self._shown.show(steps, is_final=True)

    def finish_reason(self) -> object:
        """The provider's reason for the end of the answer, if it has reported one."""
        return finish_reason_of(self._answer())

    def approval_requests(self, thread: str) -> list[Chunk]:
        """One chunk for each interrupt. Call it after `finish`."""
        requests = []
        open_calls = {
            chunk["toolCallId"]
            for step in self._steps
            for chunk in step.attachments
            if chunk["type"] == "tool-input-available" and chunk["toolCallId"] not in step.results
        }
        for id, value in self._interrupts.items():
            call = value.get("toolCallId") if isinstance(value, dict) else None
            require(
                call,
                'a chat supports only interrupt({"toolCallId": id}) inside a tool, and no other '
                "interrupt, such as that of HumanInTheLoopMiddleware",
            )
            require(
                str(call) in open_calls,
                f"the interrupt names the call {call!r}, which is not open in the chat. "
                "A call inside a subgraph cannot ask for an approval",
            )
            open_calls.discard(str(call))
            requests.append(chunks.approval_request(str(call), f"{thread}:{id}"))
        # LangGraph reports only the first interrupt of a task, so the other calls would be stuck.
        require(
            not (requests and open_calls),
            "a tool with an approval must run in a task of its own: use one Send for each call",
        )
        return requests

    def _answer(self) -> list[Any]:
        return [*answer_of(self._state or [], self._question), *self._early_results]

    def _all_steps(self) -> list[Step]:
        steps = steps_of(self._answer(), self._approvals, with_reasoning=self._send_reasoning)
        hidden = self._hidden_reasoning
        return [replace(step, reasoning="") if step.reasoning in hidden else step for step in steps]

    def _steps_with_output(self) -> list[Step]:
        return [step for step in self._all_steps() if step.has_output()]

    def _steps_outside_messages(self) -> list[Step]:
        """Only streamed text qualifies, because the rest of the state may be private."""
        kept = list(texts_in(self._other_members))
        streamed = filter(str.strip, dict.fromkeys(self._past_previews))
        return [Step([text]) for text in streamed if any(text.strip() in each for each in kept)]

    def _take_state(self, state: object) -> None:
        if self._skips_state:
            self._skips_state = False
            return
        # Each interrupt repeats the state before its superstep, which lacks the early results.
        if not isinstance(state, dict) or state.get("messages") is None or "__interrupt__" in state:
            return
        self._state = as_objects(state["messages"])
        self._other_members = [value for name, value in state.items() if name != "messages"]
        self._past_previews += self._previews.values()
        self._seen_texts.update(self._previews.values())
        self._previews.clear()
        self._reasoning = None
        self._early_results.clear()
        self._update_steps()

    def _take_update(self, update: Part) -> None:
        self._skips_state = False
        self._interrupts.update((each.id, each.value) for each in update.get("__interrupt__", ()))
        messages = as_objects(list(messages_of(list(update.values()))))
        # A node may return earlier messages again.
        results = [it for it in messages if it.type == "tool" and it not in (self._state or ())]
        for result in results:
            # Some providers use the id again in a later step.
            self.denials.pop(result.tool_call_id, None)
        if results:
            self._early_results += results
            self._update_steps()

    def _update_steps(self) -> None:
        self._seen_texts.update(text for step in self._steps for text in step.texts)
        complete = self._steps_with_output()
        self._has_answered = self._has_answered or bool(complete)
        steps = map(self._without_hidden_text, complete)
        self._steps = [step for step in steps if step.has_output()]

    def _without_hidden_text(self, step: Step) -> Step:
        """Withholds the text of a `nostream` call until the end, because a guard may follow."""
        text = "".join(step.texts)
        if not any(hidden in text or text in hidden for hidden in self._hidden_texts):
            return step
        seen = max(filter(text.startswith, self._seen_texts), key=len, default="")
        return replace(step, texts=[seen] if seen else [])
