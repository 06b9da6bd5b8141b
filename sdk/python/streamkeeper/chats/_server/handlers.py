"""Takes a turn through the application's functions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from ..._answers.errors import AnswerError
from ..._answers.store.stream import Incarnation
from ..._answers.values import as_json
from .._json import Members, member
from .._records import Record
from .._requests import Request
from .._types import Answer, Job, Message, Turn
from .address import Address
from .cache import History
from .rows import write_row
from .runs import now
from .source import resolved
from .tracking import tracked
from .turns import Admit, Claim
from .write import abandon, turn_of, write


class Refusal(Exception):
    """Ends a turn before it is stored. The argument is the response of `admit`."""


@dataclass(frozen=True)
class Handlers:
    """The functions and tools that `handle` has received."""

    answer: Answer | None
    enqueue: Callable[[Job], object] | None
    admit: Callable[[Turn], object] | None
    browser_tools: list[str]

    def __post_init__(self) -> None:
        given = [
            function for function in (self.answer, self.enqueue, self.admit) if function is not None
        ]
        if (self.answer is None) == (self.enqueue is None) or not all(map(callable, given)):
            raise AnswerError(
                "invalid_option",
                "handle takes the function answer or enqueue, and optionally admit",
            )

    def _job(self, chat: Address, asked: Request, run: str) -> Job:
        job = Job(name=list(chat.name), run=run, body=asked.body)
        if self.browser_tools:
            job["browserTools"] = list(self.browser_tools)
        return job

    def admission(self, chat: Address, asked: Request) -> Admit:
        """The function that calls `admit`, and raises its refusal."""

        async def admit(turn: Record, prompt: list[Message]) -> Message | None:
            if not self.admit:
                return None
            job = self._job(chat, asked, turn["run"])
            result = await resolved(self.admit(turn_of(chat, turn, prompt, job)))
            if result is None:
                return None
            if hasattr(result, "status_code"):
                raise Refusal(result)
            if not isinstance(message := member(result, "message"), dict):
                expected = 'None, a response, or {"message": ...}'
                raise AnswerError(
                    "invalid_option", f"admit must return {expected}, not {result!r:.50}"
                )
            return {**as_json(message), "id": asked.id, "role": "user"} if asked.message else None

        return admit

    async def take_turn(self, chat: Address, asked: Request, queue_timeout: float) -> Members:
        """Starts or joins a run, and returns its `run` and `reply`."""
        options = chat.options
        # An outage may delay the first append of a living writer.
        wait = queue_timeout if self.enqueue else options.dead_after + options.retry_timeout
        admit = self.admission(chat, asked) if self.admit else None
        claim = Claim(chat, asked, wait, not self.enqueue, self.browser_tools, admit)
        ids, history, run = await claim.take()
        job = self._job(chat, asked, ids["run"])
        if run and self.answer:
            writing = _write(chat, history, run, job, self.answer, claim)
            tracked(writing, chat.options.report)
        # A repeated request also writes the row, because the first worker may have died before it
        # did.
        listing = None if asked.kind == "continue" else tracked(_list_chat(chat, history))
        if run and self.enqueue:
            try:
                await resolved(self.enqueue(job))
            except Exception as error:
                await abandon(chat, history, error)
        if listing:
            await asyncio.shield(listing)
        return ids


async def _write(
    chat: Address,
    history: History,
    run: Incarnation,
    job: Job,
    answer: Answer,
    claim: Claim,
) -> None:
    try:
        opened = await claim.opened()
        await write(chat, history, opened or run, job, answer, is_opened=bool(opened))
    except AnswerError as error:
        await abandon(chat, history, error)


async def _list_chat(chat: Address, history: History) -> None:
    """After `start_timeout`, it returns and continues in the background."""
    messages = history.state.messages
    at = history.last.get("at") or now()
    try:
        await write_row(chat, messages, at)
    except AnswerError as error:
        if error.code == "unavailable":
            tracked(write_row(chat.retrying(), messages, at), chat.options.report)
        else:
            chat.options.report(error)
