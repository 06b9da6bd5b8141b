"""Claims and stops turns, and stores pending answers.

The rules decide, and a conditional append makes the decision hold across workers.
"""

from __future__ import annotations

import asyncio
import math
import secrets
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import NamedTuple

from ..._answers.errors import AnswerError
from ..._answers.store.stream import Incarnation
from ..._client.tasks import spawn
from .._deltas import with_overlap
from .._errors import ChatError
from .._extensions import with_answers
from .._json import Members, as_stored, pick, serialize
from .._records import NO_CHAT, Record, State, prompt_of, replay, run_of
from .._requests import Request
from .._rules import decide_answers, decide_stop, decide_turn
from .._types import Message
from .address import Address
from .cache import History
from .history import commit, known_messages
from .log import LAST, Log, all_of, append, create_log, find, read_log, until_decided
from .new_chats import announce
from .runs import close_run, create_run, delete_run, now, open_run, read_run
from .settle import Current, Settled, append_end, read_settled, report_end

Admit = Callable[[Record, list[Message]], Awaitable[Message | None]]
"""Asks the application whether it accepts a turn. It refuses by an exception, and may return a
replacement for the question.
"""


class Outcome(NamedTuple):
    """A stored turn."""

    ids: Members
    """Its `run` and `reply`."""
    history: History
    run: Incarnation | None
    """Its run, if this request has claimed it and must provide a writer."""


class Claim:
    """One request for a turn. It creates the run first, and deletes it unless the turn is stored.

    A repeated request only joins a stored turn, and provides no writer. So from its append until it
    knows the result, a claim waits for the server as long as a writer does.

    `wait` is the seconds for a writer to begin. With `writes`, that is this worker, and not a job.
    """

    def __init__(
        self,
        chat: Address,
        asked: Request,
        wait: float,
        writes: bool,
        browser_tools: Collection[str],
        admit: Admit | None,
    ) -> None:
        self._browser_tools = browser_tools
        self._chat = chat
        self._asked = asked
        self._id = secrets.token_hex(16)
        self._fresh = {
            "run": self._id,
            "reply": secrets.token_hex(16),
            "at": 0,
            "wait": math.ceil(1000 * wait),
        }
        self._admit = admit
        self._question: Message | None = None
        """The question as `admit` has rewritten it."""
        self._may_have_run = False
        self._run: Incarnation | None = None
        self._may_be_stored = False
        """Whether an append has ended without a definite result."""
        self._creates_early = not admit and asked.kind == "ask" and asked.seen is None
        """Whether the next attempt creates the run during its read, which saves a round trip. A
        question of a tab that has seen no turn is rarely refused, unless by `admit`.
        """
        self._writes = writes
        self._opening: asyncio.Task[Incarnation | None] | None = None

    async def opened(self) -> Incarnation | None:
        """The run after its opening block, which is appended together with the turn. That block
        proves the grant `append`, and tells readers that the run has a writer.
        """
        return await self._opening if self._opening else None

    async def take(self) -> Outcome:
        """Stores the turn, or finds an equal one."""
        try:
            outcome = await until_decided(self._chat.log, self._attempt)
        except Exception:
            # If the turn is stored, its run ends as interrupted.
            if not self._may_be_stored:
                await self._undo()
            raise
        if not outcome.run:
            await self._undo()
        return outcome

    async def _attempt(self) -> Outcome | None:
        chat = self._chat
        (history, _, unsaved), creation = await self._read()
        if history and history.last.get("run") == self._id:
            return self._won(history)
        self._may_be_stored = False
        before = history.state if history else NO_CHAT
        decision = self._decide(before, unsaved)
        if "join" in decision:
            return Outcome(decision["join"], history, None) if history else None

        # The model must receive the same messages as a worker that reads this turn from the log.
        turn = await self._admitted(as_stored(decision["append"]), before)
        state = replay([turn], before)
        self._may_have_run = True
        await all_of(creation or self._create_run(), delete_run(chat, run_of(before.last)))
        # The writer's time begins now, however long `admit` has taken.
        turn["at"] = now()
        if self._run and self._writes and not self._opening:
            self._opening = spawn(open_run(self._run))
        if not self._run or not (tail := await self._append(history, turn)):
            return None
        if not history:
            announce(Log(tail, [turn]), self._run)
        size = (history.size if history else 0) + len(serialize(turn))
        return self._won(History(tail, state, size, 0))

    async def _read(self) -> tuple[Current, Awaitable[None] | None]:
        """Also returns an early creation of the run, which has ended. Its failure matters only if
        the turn is to be stored.
        """
        if not self._creates_early:
            chat = self._chat.retrying() if self._may_be_stored else self._chat
            return await read_settled(chat), None
        self._creates_early = False
        creation = spawn(self._create_run(), None)
        current, _ = await asyncio.gather(
            read_settled(self._chat), creation, return_exceptions=True
        )
        if isinstance(current, BaseException):
            raise current
        return current, creation

    def _decide(self, state: State, unsaved: Settled | None) -> dict[str, Record]:
        try:
            return decide_turn(
                self._chat.format, state, self._asked, self._fresh, self._browser_tools
            )
        except ChatError as error:
            # The chat seems busy because the server refuses the end of the previous run.
            if unsaved and unsaved.refusal and error.code == "busy":
                raise unsaved.refusal from None
            raise

    async def _admitted(self, turn: Record, before: State) -> Record:
        """Calls `admit` once for all attempts."""
        if self._admit:
            prompt = prompt_of(self._chat.format, replay([turn], before), turn)
            self._question = await self._admit(turn, prompt)
            self._admit = None
        if not self._question:
            return turn
        return {**turn, "messages": [*turn["messages"][:-1], self._question], "rewritten": True}

    async def _create_run(self) -> None:
        self._run = self._run or await create_run(self._chat, self._id)

    async def _append(self, history: History | None, turn: Record) -> Incarnation | None:
        # A repetition after a lost response finds the log changed. The next attempt finds out by
        # whom.
        self._may_be_stored = True
        log = self._chat.log.retrying()
        try:
            if not history:
                return await create_log(log, turn)
            tail = replace(history.tail, stream=log)
            return await append(tail, with_overlap(turn, known_messages(history)))
        except AnswerError as error:
            self._may_be_stored = error.code == "unavailable" and error.status != 429
            raise

    def _won(self, history: History) -> Outcome:
        return Outcome(pick(history.last, "run", "reply"), history, self._run)

    async def _undo(self) -> None:
        """If this fails too, the run is left to its TTL and to `delete`."""
        try:
            await delete_run(self._chat, self._id if self._run or self._may_have_run else None)
        except AnswerError as error:
            self._chat.options.report(error)


async def store_answers(
    chat: Address, asked: Request, browser_tools: Collection[str], admit: Admit
) -> bool:
    """Stores approvals and tool results for a later turn."""
    is_admitted = False

    async def attempt() -> bool | None:
        nonlocal is_admitted
        history = (await read_settled(chat)).history
        state = history.state if history else NO_CHAT
        record = decide_answers(chat.format, state, asked, browser_tools)
        if not history or not record:
            return True
        if not is_admitted:
            turn = {"kind": "continue", "run": record.get("end", ""), "reply": asked.id}
            answers = as_stored(record["answers"])
            await admit(turn, with_answers(chat.format, history.state.messages, answers))
            is_admitted = True
        return await commit(chat, history, record) or None

    return await until_decided(chat.log, attempt)


async def stop(chat: Address, id: str | None = None) -> bool:
    """Stops an answer and its continuations, by default the newest. Returns whether it stopped."""
    was_stopped = False

    async def attempt() -> bool | None:
        nonlocal id, was_stopped
        log = await read_log(chat.log, LAST)
        if not log or not (id := id or log.last.get("reply")):
            return False
        decision = decide_stop(chat.format, log.last, id)
        if "append" in decision:
            return await _prevent_continuation(chat, log, decision["append"])
        if "stopped" in decision:
            return bool(decision["stopped"]) or (was_stopped and log.last.get("reply") != id)

        incarnation = await find(chat.run(decision["close"]))
        closing = await close_run(incarnation, "stopped") if incarnation else False
        if run := await read_run(chat, decision["close"]):
            run.give_up("stopped")
        was_stopped = closing is not False
        settled = await append_end(chat, log, run)
        if not settled.refusal:
            # The run may have finished first. Then the next round prevents its continuation.
            return None
        # In a full run the writer cannot append either, so it aborts the model.
        if isinstance(closing, AnswerError) and closing.status != 507:
            raise closing
        return bool(settled.record["how"] == "stopped")

    return await until_decided(chat.log, attempt)


async def _prevent_continuation(chat: Address, log: Log, record: Record) -> bool | None:
    try:
        if not await commit(chat, log, record):
            return None
        await report_end(chat, record, record.get("metadata"))
        return True
    except AnswerError as error:
        # A full chat cannot store the stop, but it cannot store a continuation either.
        if error.status == 507:
            return False
        raise
