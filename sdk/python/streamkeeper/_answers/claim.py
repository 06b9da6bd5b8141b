"""Sends the requests that decide.py asks for, until a question owns its name or follows another.

A user waits for each round trip, so these requests overlap:

* A question that may be a repetition reads the answer while it tries to create it.
* Any other question places its marker while it reads the answer.
* A question appends to its marker while it takes the name. If that succeeds, the question was not
  stopped until then, and its key may append. So the answer begins during the last read of the
  marker, and only its end waits for that read.
"""

from __future__ import annotations

import asyncio
import itertools
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import NamedTuple, cast

from .._client.tasks import spawn
from .decide import (
    FINAL,
    Action,
    Fact,
    Seen,
    State,
    decide_claim,
    enter,
    is_own,
    learn,
    marks_early,
    may_repeat,
)
from .errors import AnswerError
from .events import CONTENT_TYPE, HEARTBEAT, Ending
from .marker import is_marker_refused, marker_type, until_unmarked
from .names import marker_of, refuse_derived
from .store.stream import Incarnation, Stream
from .stored import Stored, note_block

_WATCH_SECONDS = 0.4
"""Period of a waiting question's reads. They also keep its marker from expiring."""
_LOOKS_PER_HEARTBEAT = 3
_MIN_MARKER_TTL = 2

_ENDINGS: dict[Action, Ending] = {"end_stopped": "stopped", "end_replaced": "replaced"}


@dataclass(frozen=True)
class _Found(Seen):
    handle: Incarnation
    stored: Stored | None


class Outcome(NamedTuple):
    """The result of `ask` or `take`."""

    joined: Stored | None = None
    """The answer to serve instead of calling the model."""
    incarnation: Incarnation | None = None
    """The new, empty stream of this question."""
    ending: Ending | None = None
    late_ending: asyncio.Task[Ending | None] | None = None
    """The last read of the marker, if the answer may begin without it."""


class Claim:
    """Call `ask`. If `is_marked` is then true, call `take` for a response, and always `release`.

    A job calls only `take`. `try_to_begin` makes the first append to a new stream, which also
    confirms that it still exists.
    """

    def __init__(
        self,
        stream: Stream,
        question: State,
        hook_seconds: float,
        last_event_id: str | None,
        try_to_begin: Callable[[Incarnation], Awaitable[bool]],
    ) -> None:
        self._try_to_begin = try_to_begin
        self._stream = stream
        self._asked = question
        """The state in which `ask` has ended."""
        self._hook_seconds = hook_seconds
        self._last_event_id = last_event_id
        self._marker: Incarnation | None = None
        self._watcher: asyncio.Task[None] | None = None
        self._last_read: asyncio.Task[Ending | None] | None = None
        self._is_released = False
        self.is_contested = False
        """Whether another question may have written to the history while this one waited for the
        name. This is the case if the other question held the name's marker, or if its answer may
        still have been running.
        """
        # A save may look at the name while the question does, so calls run one after the other.
        self._lock = asyncio.Lock()

    @property
    def is_marked(self) -> bool:
        """Whether the question waits behind a marker, or has waited."""
        return self._asked.is_marked

    @property
    def may_repeat(self) -> bool:
        """Whether the options allow the question to join an answer."""
        return may_repeat(self._asked)

    async def ask(self) -> Outcome:
        """Joins an answer, creates one, or places the marker."""
        await refuse_derived(self._stream)
        action, self._asked = await self._drive(self._asked, self._stream)
        return await self.take() if action == "take_name" else _outcome(action, self._asked)

    async def look(self) -> Ending | None:
        """The ending of a waiting question, if it has one."""
        if not self.is_marked:
            return None
        return await self._ending_after(enter(self._asked, "waiting"), self._stream.retrying())

    def watch(self, on_ending: Callable[[Ending, AnswerError | None], object]) -> None:
        """Reports the ending of a waiting question, until `take` or `release`."""
        self._watcher = spawn(self._watch(on_ending), self._stream.options.report)

    async def take(self) -> Outcome:
        """Replaces the previous answer, unless a newer question has done so."""
        self._unwatch()
        # Once the model runs, an outage may last as long as for a running answer.
        stream = self._stream.retrying() if self.is_marked else self._stream
        action, state = await self._drive(enter(self._asked, "taking"), stream)
        if action == "begin" and decide_claim(state) != "begin":
            self._last_read = spawn(self._ending_after(state, stream), None)
        return _outcome(action, state)._replace(late_ending=self._last_read)

    async def release(self) -> None:
        """Deletes the marker, so that waiting readers continue. Reports its failure."""
        self._unwatch()
        self._is_released = True
        if self._last_read:
            await asyncio.wait([self._last_read])
        try:
            async with self._lock:
                await self._withdraw_marker()
        except AnswerError as error:
            self._stream.options.report(error)

    async def _ending_after(self, state: State, stream: Stream) -> Ending | None:
        action, _ = await self._drive(state, stream)
        return _ENDINGS.get(action)

    async def _drive(self, state: State, stream: Stream) -> tuple[Action, State]:
        async with self._lock:
            while (action := decide_claim(state)) not in FINAL:
                if action == "delete_marker" or (action, state.phase) == ("read_answer", "taking"):
                    self.is_contested = True
                if action == "create_answer" and state.is_marked:
                    answer, is_unstopped = await asyncio.gather(
                        self._create_answer(state, stream), self._is_unstopped()
                    )
                    state = learn(state, action, answer)
                    # Without an incarnation, only an awaited first append protects the next answer.
                    if is_unstopped and isinstance(answer, Seen) and answer.incarnation:
                        return "begin", state
                else:
                    state = await self._step(action, state, stream)
        if action == "fail":
            message = f"{stream.url}: other requests keep taking this name. Try again"
            raise AnswerError("replaced", message)
        return action, state

    async def _step(self, action: Action, state: State, stream: Stream) -> State:
        """The state after a request, and after any other one that may overlap with it."""
        # A client with the id of an event probably joins the answer.
        if marks_early(state) and not self._last_event_id:
            placed = spawn(self._send("place_marker", state, stream), None)
            try:
                after = learn(state, action, await self._send(action, state, stream))
            finally:
                # `release` must find the marker, even if the read fails.
                await asyncio.wait([placed])
            return learn(after, "place_marker", placed.result())
        if action == "create_answer" and state.phase == "asking" and may_repeat(state):
            read = spawn(self._read_answer(state, stream), None)
            after = learn(state, action, await self._send(action, state, stream))
            # A read that finds nothing may have come before the other question's creation.
            answer = await read if after.answer == "unread" else "none"
            return learn(after, "read_answer", answer) if isinstance(answer, Seen) else after
        return learn(state, action, await self._send(action, state, stream))

    async def _send(self, action: Action, state: State, stream: Stream) -> Fact | None:
        answer = cast(_Found, state.answer)
        if action == "create_answer":
            return await self._create_answer(state, stream)
        if action == "read_answer":
            return await self._read_answer(state, stream)
        if action == "confirm_answer":
            if is_own(state, answer) and await self._try_to_begin(answer.handle):
                return answer
            return answer if await answer.handle.exists(stream.options.start_timeout) else "none"
        if action == "place_marker":
            return await self._track(state, self._place_marker(state, stream))
        if action == "read_marker":
            return await self._track(state, self._read_marker(stream))
        if action == "end_answer":
            await cast(Stored, answer.stored).end("replaced")
        elif action == "delete_answer":
            await replace(answer.handle, stream=stream).delete()
        elif action == "delete_marker":
            await cast(_Found, state.marker).handle.delete()
        elif action == "withdraw_marker":
            await self._withdraw_marker()
        else:
            await until_unmarked(stream)
        return None

    async def _create_answer(self, state: State, stream: Stream) -> Fact:
        # After a lost response, the note shows that the stream is this question's.
        ahead = stream.options.run_ahead
        has_note = self._hook_seconds or ahead or may_repeat(state) or state.is_marked
        note = {
            "writer": state.writer,
            "key": state.key,
            "hook": self._hook_seconds,
            "ahead": ahead,
        }
        body = note_block(**note) if has_note else b""
        return _created(await stream.create(CONTENT_TYPE, stream.options.ttl, body), state)

    async def _read_answer(self, state: State, stream: Stream) -> Fact:
        stored = await Stored.open(stream)
        if not stored:
            return "none"
        answer = _read(stored)
        # These two facts cost a read of all pages, so they are read only where they can matter.
        is_asking = state.phase == "asking"
        may_join = is_asking and (state.join or (state.key and state.key == answer.key))
        if may_join or is_own(state, answer):
            answer = replace(answer, ending=await stored.outcome())
        if is_asking and await stored.has_event(self._last_event_id):
            answer = replace(answer, has_event=True)
        return answer

    async def _place_marker(self, state: State, stream: Stream) -> Fact:
        if self._is_released:
            return "refused"
        ttl = max(math.ceil(stream.options.dead_after), _MIN_MARKER_TTL)
        note = note_block(writer=state.writer, key=state.key)
        return _created(await marker_of(stream).create(marker_type(state.writer), ttl, note), state)

    async def _read_marker(self, stream: Stream) -> Fact:
        stored = await Stored.open(marker_of(stream))
        if not stored:
            return "none"
        return replace(_read(stored), ending="stopped" if stored.first.closed else None)

    async def _track(self, state: State, request: Awaitable[Fact]) -> Fact:
        """Remembers this question's marker for `release`."""
        try:
            marker = await request
        except AnswerError as error:
            if is_marker_refused(error):
                return "refused"
            raise
        if isinstance(marker, _Found):
            self._marker = marker.handle if is_own(state, marker) else None
        return marker

    async def _withdraw_marker(self) -> None:
        if marker := self._marker:
            self._marker = None
            await replace(marker, stream=marker_of(self._stream)).delete()

    async def _watch(self, on_ending: Callable[[Ending, AnswerError | None], object]) -> None:
        try:
            for looks in itertools.count(1):
                await asyncio.sleep(_WATCH_SECONDS)
                if ending := await self.look():
                    on_ending(ending, None)
                    return
                if looks % _LOOKS_PER_HEARTBEAT == 0:
                    await self._beat(self._stream.retrying())
        except AnswerError as error:
            on_ending("failed", error)

    def _unwatch(self) -> None:
        if self._watcher:
            self._watcher.cancel()

    async def _beat(self, stream: Stream) -> bool:
        """Shows waiting readers that this process is alive. Returns whether the marker took it."""
        if not self._marker:
            return False
        try:
            return await replace(self._marker, stream=marker_of(stream)).append(HEARTBEAT, {})
        except AnswerError as error:
            if not is_marker_refused(error):
                raise
            return False

    async def _is_unstopped(self) -> bool:
        """Sends a heartbeat. If that fails, the usual read of the marker decides."""
        try:
            return await self._beat(self._stream)
        except AnswerError:
            return False


def _created(incarnation: Incarnation | None, state: State) -> Fact:
    if not incarnation:
        return "unread"
    return _Found(incarnation.id, state.writer, state.key, None, False, False, incarnation, None)


def _read(stored: Stored) -> _Found:
    return _Found(
        incarnation=stored.incarnation.id,
        writer=stored.note.get("writer"),
        key=stored.note.get("key"),
        ending=None,
        is_closed=stored.first.closed,
        has_event=False,
        handle=stored.incarnation,
        stored=stored,
    )


def _outcome(action: Action, state: State) -> Outcome:
    answer = state.answer if isinstance(state.answer, _Found) else None
    if answer and action == "join":
        return Outcome(joined=answer.stored)
    incarnation = answer.handle if answer and is_own(state, answer) and not answer.ending else None
    return Outcome(incarnation=incarnation, ending=_ENDINGS.get(action))
