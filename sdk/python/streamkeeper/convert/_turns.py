"""Selects the turns of a history that a model receives. No I/O.

The npm package's prompt/turns.ts has the same rules, and sdk/cases/prompts.json has their cases.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .._answers.errors import AnswerError
from .._answers.options import require
from ..chats import Message
from ..chats._formats.marks import is_refused, is_unexplained
from ..chats._json import member
from ..chats._quotes import with_quotes
from ._messages import (
    concluded,
    join_answers,
    join_instructions,
    join_questions,
    missing_question,
    usable_answer,
    usable_question,
)

Measure = Callable[[Message], float]

Prompt = Callable[[list[Message]], list[Message]]
"""Takes a history, and returns the messages for the model, as `to_prompt` does."""

_ROLES = ("system", "user", "assistant")


@dataclass
class _Exchange:
    question: Message
    answer: Message | None = None

    def messages(self) -> list[Message]:
        return [self.question, self.answer] if self.answer else [self.question]


def to_prompt(
    messages: Sequence[Message], *, budget: float | None = None, measure: Measure | None = None
) -> list[Message]:
    """Returns the messages of a history in a form that strict providers accept.

    The history is not changed. The result has the same format, so pass it to `to_openai` or to your
    framework, and never store it. A message has the AI SDK's `parts`, or text as its `content`.

    * System messages come first, as one message.
    * Roles alternate, beginning with the user. A question without an answer is joined to the next
      one, so the model still sees it after a stop or a failure. Adjacent answers are joined too.
    * Text from a page counts as the user's. An answer that is marked `isUnverified` becomes a quote
      in a question, and the reason of a denial follows "The user has declined this call."
    * Empty answers and blank text are left out. An open tool call becomes an error or a denial,
      except for an approval that the last message has just received.
    * A short note replaces an empty or missing question. Another note is appended to an answer that
      has ended with a tool result.
    * An earlier answer that `mark_ending` has marked as refused is left out, with the questions
      that it answers. The newest question always remains, so a regeneration sends it again.
    * If two answers in a row are empty and marked `isUnexplained`, the first counts as refused.
      A chat stores no such answers, and passes the mark in the metadata of their questions.
    * With a `budget`, the oldest whole turns are left out until the rest fits. System messages and
      the newest turn remain, even if they exceed it.

    Args:
        messages: The history, whose roles are `system`, `user` and `assistant`.
        budget: The largest sum of `measure`. Leave room for the answer and for your tools.
        measure: Returns the size of a message, in any unit. Required with `budget`.
    """
    require(
        isinstance(messages, (list, tuple))
        and all(member(it, "role") in _ROLES for it in messages),
        "messages must be a list of dictionaries with the role system, user or assistant",
    )
    instructions = join_instructions([it for it in messages if it["role"] == "system"])
    conversation = with_quotes([it for it in messages if it["role"] != "system"])
    exchanges = _exchanges_of(_with_failures(conversation))
    if budget is not None:
        if not _is_size(budget) or not callable(measure):
            problem = "budget must be a number of at least 0, and needs the function measure"
            raise AnswerError("invalid_option", problem)
        exchanges = _within_budget(exchanges, budget - _size_of(instructions, measure), measure)
    return [*instructions, *_alternating(exchanges)]


def _with_failures(messages: list[Message]) -> list[Message]:
    """A chat stores no answer after an unexplained failure, and marks the question instead."""
    metadata = {"isUnexplained": True, "finishReason": "error"}
    result = []
    for message in messages:
        result.append(message)
        if message["role"] == "user" and member(message.get("metadata"), "isUnexplained") is True:
            result.append({"role": "assistant", "parts": [], "metadata": metadata})
    return result


def _exchanges_of(messages: list[Message]) -> list[_Exchange]:
    newest_question = max((n for n, it in enumerate(messages) if it["role"] == "user"), default=-1)
    exchanges: list[_Exchange] = []
    for index, message in enumerate(messages):
        if message["role"] == "user":
            exchanges.append(_Exchange(usable_question(message)))
        elif index < newest_question and _counts_as_refused(messages, index):
            _drop_unanswered(exchanges)
        elif answer := usable_answer(message, is_continued=index == len(messages) - 1):
            _add_answer(exchanges, answer)
    for exchange in exchanges[:-1]:
        exchange.answer = exchange.answer and concluded(exchange.answer)
    return exchanges


def _counts_as_refused(messages: list[Message], index: int) -> bool:
    """No list of errors is complete, so the first of two unexplained failures in a row also
    counts.
    """
    answer, *later = messages[index : index + 3]
    if is_refused(answer.get("metadata")):
        return True
    has_next_turn = [it["role"] for it in later] == ["user", "assistant"]
    return has_next_turn and all(map(_is_unexplained_failure, [answer, later[1]]))


def _is_unexplained_failure(answer: Message) -> bool:
    return is_unexplained(answer.get("metadata")) and not usable_answer(answer, is_continued=False)


def _drop_unanswered(exchanges: list[_Exchange]) -> None:
    """Drops the unanswered questions before a refusal. The provider has received them as one
    message, so any of them may have caused it.
    """
    while exchanges and not exchanges[-1].answer:
        exchanges.pop()


def _add_answer(exchanges: list[_Exchange], answer: Message) -> None:
    if not exchanges:
        exchanges.append(_Exchange(missing_question(answer)))
    last = exchanges[-1]
    last.answer = join_answers(last.answer, answer) if last.answer else answer


def _within_budget(exchanges: list[_Exchange], budget: float, measure: Measure) -> list[_Exchange]:
    """The newest exchanges that fit, and at least one."""
    size = 0.0
    for index in reversed(range(len(exchanges))):
        size += _size_of(exchanges[index].messages(), measure)
        if size > budget:
            return exchanges[min(index + 1, len(exchanges) - 1) :]
    return exchanges


def _size_of(messages: list[Message], measure: Measure) -> float:
    sizes = list(map(measure, messages))
    require(all(map(_is_size, sizes)), "measure must return a number of at least 0")
    return sum(sizes)


def _is_size(value: object) -> bool:
    return isinstance(value, (int, float)) and value >= 0


def _alternating(exchanges: list[_Exchange]) -> list[Message]:
    """Joins each question without an answer to the next question."""
    prompt: list[Message] = []
    for exchange in exchanges:
        question, *answer = exchange.messages()
        if prompt and prompt[-1]["role"] == "user":
            question = join_questions(prompt.pop(), question)
        prompt += [question, *answer]
    return prompt
