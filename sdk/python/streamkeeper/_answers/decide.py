"""Decides which question owns a name and which ones follow it. No I/O.

Questions in different processes coordinate through two streams: the answer NAME, and the marker
NAME/.next. A marker stands for a question that has called its model while the previous answer still
occupies the name. So a refused question leaves the previous answer intact.

`decide_claim` returns the next request, and `learn` adds its result to the state. claim.py repeats
the two until the action is final. A question passes through up to three phases:

    asking    before the model is called: join an answer, create one, or place the marker
    waiting   with a marker, until the model responds: look for a stop or a newer answer
    taking    end and delete the previous answer, and create the new one

The order of the reads matters, because the two streams cannot be read at once:

* The name is free for a moment while a question takes it. So a question that may be a repetition
  reads the marker after the answer, and then confirms that the answer still exists.
* A stop closes the marker before it ends the answer. So a question reads the marker once more after
  it has created its answer.

Requests whose order does not matter are sent together; claim.py lists them.

JavaScript's decide.ts is the same function. tests/test_claims.py compares the two in every state
that any interleaving reaches.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal, NamedTuple, get_args

Request = Literal[
    "create_answer",
    "read_answer",
    "confirm_answer",
    "end_answer",
    "delete_answer",
    "place_marker",
    "read_marker",
    "delete_marker",
    "withdraw_marker",
    "wait",
]
Final = Literal[
    "join",
    "call_model",
    "take_name",
    "keep_waiting",
    "begin",
    "end_stopped",
    "end_replaced",
    "fail",
]
Action = Literal[Request, Final]

FINAL = frozenset(get_args(Final))

_MAX_CONFLICTS = 20


@dataclass(frozen=True)
class Seen:
    """An answer or a marker, as it was read."""

    incarnation: str | None
    writer: str | None
    key: str | None
    ending: str | None
    """`done` or the code of the last event; `None` while it runs."""
    is_closed: bool
    has_event: bool
    """Whether it contains the event of the request's `Last-Event-ID`."""


Fact = Seen | Literal["unknown", "unread", "none", "refused"]
"""`unknown` may be created without a read, and `unread` must be read first. `refused` means that a
grant or a quota does not allow a marker.
"""


class State(NamedTuple):
    """A question, and what it knows about the two streams. The defaults are a new question."""

    writer: str
    """The id of this question."""
    key: str | None = None
    join: bool = False
    phase: Literal["asking", "waiting", "taking"] = "asking"
    answer: Fact = "unknown"
    marker: Fact = "unknown"
    previous: Seen | None = None
    """The answer that this question is going to replace."""
    is_marked: bool = False
    """Whether this question has placed a marker."""
    is_confirmed: bool = False
    """Whether the answer still existed after the marker was read."""
    conflicts: int = 0
    """How often another question was faster in this phase."""


def enter(state: State, phase: Literal["waiting", "taking"]) -> State:
    """Begins a later phase, from the state in which `asking` has ended."""
    previous = state.answer if isinstance(state.answer, Seen) else None
    answer: Fact = "unknown"
    # A closed answer cannot change, so it is deleted without another read.
    if phase == "taking" and previous:
        answer = previous if previous.is_closed and previous.incarnation else "unread"
    return State(
        state.writer, state.key, state.join, phase, answer, "unknown", previous, state.is_marked
    )


def decide_claim(state: State) -> Action:
    """The next request, or the result of the phase."""
    if state.conflicts >= _MAX_CONFLICTS:
        return "fail"
    if state.phase == "asking":
        return _while_asking(state)
    return _while_waiting(state) if state.phase == "waiting" else _while_taking(state)


def _while_asking(state: State) -> Action:
    answer = state.answer
    marker = state.marker
    if answer == "unread":
        return "read_answer"
    # The same question may have taken the name just before this one placed its marker. And a marker
    # that was placed early may stand beside this question's own answer, after a lost response.
    if state.is_marked:
        is_needless = _repeats(state, answer) or is_own(state, answer)
        return "withdraw_marker" if is_needless else "call_model"
    if not isinstance(answer, Seen):
        return "wait" if _is_twin_waiting(state) else "create_answer"

    is_mine = is_own(state, answer)
    if answer.has_event or (is_mine and answer.ending):
        return "join"
    if is_mine and not may_repeat(state):
        return "call_model"
    if is_mine or _repeats(state, answer):
        if marker == "unknown":
            return "read_marker"
        if _is_twin_waiting(state):
            return "delete_answer" if is_mine else "wait"
        if not state.is_confirmed:
            return "confirm_answer"
        return "call_model" if is_mine else "join"

    if marker == "unread":
        return "read_marker"
    if marker == "refused":
        return "take_name"
    if not isinstance(marker, Seen):
        return "place_marker"
    return "wait" if _is_twin_waiting(state) else "delete_marker"


def _while_waiting(state: State) -> Action:
    answer = state.answer
    marker = state.marker
    if marker in ("unknown", "unread"):
        return "read_marker"
    # A newer question counts only when it has taken the name, because it may still be refused.
    if answer == "unread" or (answer == "unknown" and not is_own(state, marker)):
        return "read_answer"
    if _has_changed_hands(state):
        return "end_replaced"
    if _is_stopped(marker):
        return "end_stopped"
    return "place_marker" if marker == "none" else "keep_waiting"


def _while_taking(state: State) -> Action:
    answer = state.answer
    marker = state.marker
    if answer == "unread":
        return "read_answer"
    if not isinstance(answer, Seen):
        return "create_answer"
    if is_own(state, answer):
        if answer.ending:
            return "end_replaced" if answer.ending == "replaced" else "end_stopped"
        if state.is_marked and marker == "unknown":
            return "read_marker"
        return "end_stopped" if _is_stopped(marker) else "begin"
    if state.is_marked and _has_changed_hands(state):
        # The owner of the marker is the newest question.
        if marker == "unknown":
            return "read_marker"
        if not is_own(state, marker):
            return "end_replaced"
    return "delete_answer" if answer.is_closed else "end_answer"


def learn(state: State, action: Action, result: Fact | None) -> State:
    """The state after a request.

    `result` is the stream after a read or a creation, which gives `unread` if the stream existed.
    A confirmation gives the answer, or `none`.
    """
    fact = result or "unknown"
    conflicts = state.conflicts + (fact == "unread")
    if action in ("create_answer", "read_answer"):
        marker = state.marker if state.phase == "waiting" else "unknown"
        return state._replace(answer=fact, marker=marker, is_confirmed=False, conflicts=conflicts)
    if action in ("place_marker", "read_marker"):
        after = state._replace(marker=fact, conflicts=conflicts)
        if not is_own(state, fact) or (state.is_marked and action == "read_marker"):
            return after
        # The name may have changed hands before the marker existed.
        answer = "unread" if state.is_marked or may_repeat(state) else state.answer
        return after._replace(answer=answer, is_marked=True)
    if action == "confirm_answer" and isinstance(fact, Seen):
        return state._replace(is_confirmed=True)
    if action == "end_answer" and isinstance(state.answer, Seen):
        return state._replace(answer=replace(state.answer, is_closed=True))
    if action == "delete_answer":
        return state._replace(answer="none")
    if action == "delete_marker":
        return state._replace(marker="none")
    # The question has waited, has withdrawn its marker, or has lost the answer: it begins again.
    return State(state.writer, state.key, state.join, conflicts=state.conflicts + 1)


def is_own(state: State, fact: Fact) -> bool:
    """Whether this question has created the stream."""
    return isinstance(fact, Seen) and fact.writer == state.writer


def may_repeat(state: State) -> bool:
    """Whether the options allow the question to join an answer."""
    return bool(state.key or state.join)


def marks_early(state: State) -> bool:
    """Whether the question may place its marker during its first read of the answer.

    It joins no other answer, so it needs the marker whatever it finds.
    """
    is_first_read = state.phase == "asking" and state.answer == "unread" and state.conflicts <= 1
    return is_first_read and not may_repeat(state)


def _is_stopped(marker: Fact) -> bool:
    return isinstance(marker, Seen) and marker.is_closed


def _repeats(state: State, other: Fact) -> bool:
    """The rule of the options `key` and `join`, for answers and markers alike."""
    if not isinstance(other, Seen):
        return False
    if state.key and state.key == other.key:
        return other.ending not in ("failed", "interrupted")
    return state.join and not other.ending


def _is_twin_waiting(state: State) -> bool:
    """Whether the marker belongs to the same question in another request.

    A marker whose question already has the name is only left over.
    """
    answer = state.answer
    marker = state.marker
    if not isinstance(marker, Seen) or not _repeats(state, marker):
        return False
    return not (marker.writer and isinstance(answer, Seen) and answer.writer == marker.writer)


def _has_changed_hands(state: State) -> bool:
    """Whether another question has taken the name since this one asked."""
    answer = state.answer
    if not isinstance(answer, Seen) or is_own(state, answer):
        return False
    return answer.incarnation != (state.previous.incarnation if state.previous else None)
