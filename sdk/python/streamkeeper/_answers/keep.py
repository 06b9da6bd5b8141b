"""Takes a question from its request to its running answer, and guards the history of its chat."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from .._client.tasks import spawn
from . import database, history
from .claim import Claim, Outcome
from .decide import State
from .errors import AnswerError
from .events import Ending, Reason
from .fingerprint import fingerprint
from .hook import End, run_hook
from .names import Name, refuse_derived
from .options import require
from .recorder import Recorder
from .store.stream import Stream
from .stored import Stored, text_of, why_gone

T = TypeVar("T")

_MAX_KEY_LENGTH = 1024


@dataclass(frozen=True)
class Question:
    """The arguments of `keep`, or of a writer."""

    stream: Stream
    name: Name
    key: str | None = None
    join: bool = False
    last_event_id: str | None = None

    def __post_init__(self) -> None:
        key = self.key
        is_valid = key is None or (isinstance(key, str) and len(key) <= _MAX_KEY_LENGTH)
        require(is_valid, f"key must be a string of at most {_MAX_KEY_LENGTH} characters")


class KeptAnswer(Recorder):
    """A job calls `take`. A request calls `ask`, and then `accept` or `withdraw` its response."""

    _notes_failure = True

    def __init__(self, question: Question, on_abort: Callable[[], object]) -> None:
        super().__init__(question.stream, on_abort)
        self._name = question.name
        state = State(self.id, question.key or None, bool(question.join))
        self._claim = Claim(
            self.stream, state, self._hook_seconds, question.last_event_id, self.try_to_begin
        )
        self._late_ending: asyncio.Task[Ending | None] | None = None
        self._takeover: asyncio.Task[Ending | None] | None = None
        self._saving = asyncio.Lock()
        self._early_save: list[Any] | None = None
        """The last save before the name was taken."""
        self._written: list[Any] = []
        """A copy of what the last `update` gave to the application's database."""
        self._fingerprint: str | None = None

    @property
    def fingerprint(self) -> str | None:
        """The checksum of the history after the last `update`, unless it may be outdated."""
        return None if self._claim.is_contested else self._fingerprint

    async def take(self, content_type: str) -> None:
        """Begins the answer in place of the previous one."""
        await refuse_derived(self.stream)
        if ending := await self._begin(await self._claim.take()):
            self._abort(ending)
        self.track(is_job=True)
        try:
            await self.declare(content_type)
        except BaseException:
            self._end("interrupted")
            raise

    async def ask(self) -> Stored | None:
        """Begins the answer, or places its marker. Returns the answer that it joins instead."""
        try:
            outcome = await self._claim.ask()
        except AnswerError:
            await self._claim.release()
            raise
        if outcome.joined:
            return outcome.joined
        if ending := await self._begin(outcome, is_own=not self._claim.may_repeat):
            self._abort(ending)
        if self._claim.is_marked:
            self._claim.watch(self._abort)
        self.track()
        return None

    async def accept(self, content_type: str) -> None:
        """Takes the name for a response of this type."""
        try:
            if self._claim.is_marked and not self._ending and (ending := await self._take_name()):
                self._abort(ending)
        except AnswerError as error:
            # The framework has begun its response, so its exception handlers cannot answer.
            self._abort("failed", error)
        if self.stream.options.run_ahead:
            self.run_ahead()
        await self.declare(content_type)

    async def withdraw(self) -> None:
        """Leaves no trace of a question that was refused."""
        if not self._ending:
            self._ending = spawn(self._delete(), self.stream.options.report)
            self._ending.add_done_callback(self._release)
        await self.close()

    async def text(self) -> str:
        """Reads the stored answer."""
        return await text_of(self.incarnation) if self.incarnation else ""

    async def save(self, messages: Sequence[object]) -> None:
        """Makes these messages the history, unless a newer answer has replaced this one."""
        wanted = history.as_stored(messages)
        await self._despite_stop(lambda: self._store(wanted))

    async def update(self, change: history.Change) -> list[Any] | None:
        """Changes the history by a function, unless a newer answer has replaced this one."""
        return await self._despite_stop(lambda: self._change(change))

    async def _despite_stop(self, write: Callable[[], Awaitable[T]]) -> T:
        saving = spawn(self._in_turn(write), None)
        try:
            return await asyncio.shield(saving)
        except asyncio.CancelledError:
            # A stop cancels the caller, and must not lose the question.
            spawn(asyncio.wait_for(saving, None), self.stream.options.report)
            raise

    @property
    def _hook_seconds(self) -> float:
        return self.stream.options.end_timeout if self.stream.options.on_end else 0

    async def _run_hook(self, reason: Reason, cause: BaseException | None) -> None:
        if hook := self.stream.options.on_end:
            await run_hook(hook, End(self._name, reason, cause, self), self.stream.options)

    async def _conclude(self, reason: Reason) -> None:
        # A stopped or interrupted question takes the name to store its ending.
        takes_name = self._takeover or reason in ("stopped", "interrupted")
        try:
            if self._claim.is_marked and takes_name:
                reason = await self._take_name() or reason
                await self._claim.release()
                if self._late_ending:
                    reason = await self._late_ending or reason
        except AnswerError as error:
            self.error = error
            reason = "failed"
        try:
            await super()._conclude(reason)
        finally:
            await self._claim.release()

    async def _begin(self, outcome: Outcome, *, is_own: bool = False) -> Ending | None:
        if outcome.incarnation and not self.incarnation:
            incarnation = replace(outcome.incarnation, stream=self.stream)
            await self.begin(incarnation, is_own=is_own, is_proven=bool(outcome.late_ending))
        if outcome.late_ending:
            self._late_ending = spawn(self._abort_for(outcome.late_ending), None)
        return outcome.ending

    async def _abort_for(self, late_ending: Awaitable[Ending | None]) -> Ending | None:
        try:
            ending = await late_ending
        except AnswerError as error:
            self._abort("failed", error)
            return "failed"
        if ending:
            self._abort(ending)
        return ending

    async def _take_name(self) -> Ending | None:
        """Moves a waiting question from its marker to its name, once. Returns its ending."""
        self._takeover = self._takeover or spawn(self._move(), None)
        return await asyncio.shield(self._takeover)

    async def _move(self) -> Ending | None:
        async with self._saving:
            try:
                # The model runs already, so the first append can find a stop or a newer question.
                ending = await self._begin(await self._claim.take(), is_own=True)
            finally:
                # The first event does not wait for this, but the end of the answer does.
                spawn(self._claim.release())
            # The previous answer may have saved after this question did.
            if self._early_save is not None and self.incarnation:
                await self._write_history(lambda _: self._early_save, self._is_current)
        return ending

    async def _in_turn(self, write: Callable[[], Awaitable[T]]) -> T:
        if self.reason and self._ending and self._ending.done():
            # This may be another event loop, and nothing else is left to wait for.
            return await write()
        async with self._saving:
            return await write()

    async def _store(self, messages: list[Any]) -> None:
        self._early_save = None if self.incarnation else messages
        self._written = []
        if self.reason != "replaced":
            await self._write_history(lambda _: messages, self._may_write)

    async def _change(self, change: history.Change) -> list[Any] | None:
        if self.reason == "replaced":
            return None
        messages = await self._write_history(change, self._may_write, self._inspect)
        if messages is not None:
            # Repeating an earlier `save` would undo this change.
            self._early_save = None
            self._fingerprint = fingerprint(messages)
            if self.stream.options.history is not None:
                self._written = deepcopy(messages)
        return messages

    def _inspect(self, stored: list[Any]) -> None:
        if error := database.alteration_in(stored, self._written):
            self.stream.options.report(error)

    async def _write_history(
        self,
        change: history.Change,
        is_current: Callable[[], Awaitable[bool]],
        on_stored: Callable[[list[Any]], None] | None = None,
    ) -> list[Any] | None:
        if (store := self.stream.options.history) is not None:
            return await database.update(store, self._name, change, is_current, on_stored)
        return await history.update(self.stream, change, is_current)

    async def _may_write(self) -> bool:
        """Like `_is_current`, but reports messages that are lost with their answer."""
        if await self._is_current():
            return True
        if self.incarnation and await why_gone(self.incarnation) == "lost":
            cause = "the answer was deleted or has expired"
            message = f"{self.stream.url}: the messages were not saved, because {cause}"
            self.stream.options.report(AnswerError("refused", message, 404))
        return False

    async def _is_current(self) -> bool:
        """Whether the history is still that of this question."""
        if self.incarnation:
            return await self.incarnation.exists(self.stream.options.retry_timeout)
        return await self._claim.look() != "replaced"

    async def _delete(self) -> None:
        await self._claim.release()
        if self._producer:
            self._producer.release()
            await self._producer.incarnation.delete()
