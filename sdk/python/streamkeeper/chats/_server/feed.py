"""The body of a GET. The log does not change during a run, so it follows either the log or the run,
never both.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from ..._answers.asgi import uvicorn
from ..._answers.errors import AnswerError
from ..._answers.events import CONTENT_TYPE, HEARTBEAT
from ..._answers.reader import Deliver
from ..._answers.store.follow import Follower
from ..._answers.store.stream import START, Incarnation, Page, Stream
from ..._answers.writer import as_event
from ..._client.tasks import spawn
from .._deltas import clip, for_tab
from .._json import Members, omit
from .._records import EMPTY, NO_CHAT, Record, is_turn
from .._requests import Position
from .address import Address
from .history import read_history
from .http import problem_of
from .log import Log, find, read_log
from .new_chats import first_turn
from .runs import StoredRun, close_run, inspect_run, is_overdue, json_of, read_run
from .settle import append_end
from .tracking import tracked

_IDLE_SECONDS = 25.0
"""Time of one long-poll for the next turn."""
_SETTLE_SECONDS = 1.0
"""Time for the writer of a closed run to append its end, before each follower tries. Less adds load
to a busy one.
"""
_SILENCE_SECONDS = 1.0
"""Time without data in a run, after which the server is checked."""
_RETRY_SECONDS = 0.5
"""Time for which a read is repeated. The response then ends, and the tab's next request fails after
the same time. So the tab soon shows an outage, and then retries by itself.
"""


class Feed:
    """The frames for one tab."""

    def __init__(self, chat: Address, position: Position) -> None:
        self._chat = chat
        self._position = position
        retry_for = min(chat.options.start_timeout, _RETRY_SECONDS)
        self._log = Stream(replace(chat.options, start_timeout=retry_for), chat.log.url)
        """The log, for requests that notice an outage."""
        self._tail: Incarnation | None = None
        self._last = EMPTY
        self._sent = 0
        """Events of the run in progress that the tab has."""
        self._followed: str | None = None
        """The run whose events this response has sent up to the end."""
        self._heard_at = 0.0
        """The time of the newest data of the run, or of the last check of the server."""

    async def open(self, seconds: float) -> Callable[[Deliver], Awaitable[None]]:
        """Reads the first frame at once, so that a failure has a status. The body ends after
        `seconds`.
        """
        heartbeat = self._chat.options.heartbeat
        # A list, so that an idle tab does not hold its history.
        first = [
            as_event(
                {**await self._start(), "heartbeat": math.ceil(1000 * heartbeat)}, CONTENT_TYPE
            )
        ]

        async def run(deliver: Deliver) -> None:
            await deliver(first.pop())
            deadline, frames = time.monotonic() + seconds, spawn(self._serve(deliver), self._report)
            try:
                while True:
                    await asyncio.wait(
                        [frames], timeout=min(heartbeat, deadline - time.monotonic())
                    )
                    if frames.done() or time.monotonic() >= deadline or uvicorn.is_exiting():
                        return
                    await deliver(HEARTBEAT)
            finally:
                frames.cancel()

        return run

    async def _watch_server(self) -> None:
        """Raises if a run is silent because the server is away."""
        self._heard_at = time.monotonic()
        while True:
            await asyncio.sleep(self._heard_at + _SILENCE_SECONDS - time.monotonic())
            if time.monotonic() >= self._heard_at + _SILENCE_SECONDS:
                await find(self._log)
                self._heard_at = time.monotonic()

    def _report(self, error: Exception) -> None:
        # The tab connects again, and that request reports a server that is still unreachable.
        is_away = isinstance(error, AnswerError) and error.code == "unavailable"
        # An ASGI server may raise `OSError` for a tab that has left.
        if not is_away and not isinstance(error, OSError):
            self._chat.options.report(error)

    async def _start(self) -> Members:
        offset = self._position.offset
        events = self._position.events
        if offset is None:
            return await self._snapshot()
        frame = await self._read_after(offset)
        if not frame["records"] and events is not None and offset != START:
            log = await read_log(self._chat.log, f"{offset}-1")
            turn = log.records[0] if log and log.records else None
            if not turn or not is_turn(turn):
                return await self._snapshot()
            self._last = turn
            self._sent = events
        return frame

    async def _serve(self, deliver: Deliver) -> None:
        while frame := await self._next(deliver):
            if frame["records"]:
                await deliver(as_event(frame, CONTENT_TYPE))

    async def _next(self, deliver: Deliver) -> Members | None:
        if self._position.before is not None:
            # A request for earlier messages follows nothing.
            return None
        if self._tail and is_turn(self._last):
            return await self._follow_run(self._tail, self._last, deliver)
        if not self._position.is_live:
            return None
        if self._tail:
            return await self._read_after(self._tail.offset, _IDLE_SECONDS)
        if not (news := await first_turn(self._chat.log)):
            return await self._read_after(START)
        log, run = news
        await deliver(as_event(await self._frame(log, START), CONTENT_TYPE))
        return await self._follow_run(
            log.tail, log.last, deliver, StoredRun(run, [Page(b"", run.offset)])
        )

    async def _snapshot(self) -> Members:
        history = await read_history(self._chat)
        state = history.state if history else NO_CHAT
        self._advance(history.tail if history else None, state.last)
        whole = {**state.last, "from": 0, "messages": state.messages[: self._position.before]}
        return {
            "offset": history.tail.offset if history else START,
            "records": [_shown(clip(whole, self._position.newest))],
        }

    async def _read_after(self, offset: str, wait: float = 0) -> Members:
        if log := await read_log(self._log, offset, wait):
            return await self._frame(log, offset)
        return {"offset": START, "records": []} if offset == START else await self._snapshot()

    def _advance(self, tail: Incarnation | None, last: Record | None) -> None:
        """Moves to a new end of the log. `last` is `None` if there are no new records."""
        self._tail = tail and replace(tail, stream=self._chat.log)
        if last:
            self._last = last if is_turn(last) else EMPTY
            self._sent = 0

    async def _frame(self, log: Log, offset: str) -> Members:
        stored = [record for record in log.records if record]
        # The tab cannot add up a log whose start is trimmed, or from which records are erased.
        if len(stored) < len(log.records) or (offset == START and stored and stored[0]["from"]):
            return await self._snapshot()
        takes_deltas = self._position.takes_deltas and offset != START
        newest = self._position.newest
        records = [_shown(for_tab(it, takes_deltas=takes_deltas, newest=newest)) for it in stored]
        self._advance(log.tail, stored[-1] if stored else None)
        last = records[-1] if records else {}
        if last.get("tab") == self._position.tab and last.get("end") not in (None, self._followed):
            self._followed = last["end"]
            if run := await read_run(self._chat, last["end"]):
                last["events"] = run.events
        return {"offset": log.tail.offset, "records": records}

    async def _follow_run(
        self, tail: Incarnation, turn: Record, deliver: Deliver, run: StoredRun | None = None
    ) -> Members | None:
        """Sends the events of a run. Returns the next frame, or `None` to end the response.

        An outage cancels it. Otherwise the tab would look live for as long as the writer retries.
        """
        serving = asyncio.current_task()
        watching = spawn(self._watch_server(), lambda _: serving and serving.cancel())
        try:
            return await self._send_run(tail, turn, deliver, run)
        finally:
            watching.cancel()

    async def _send_run(
        self, tail: Incarnation, turn: Record, deliver: Deliver, run: StoredRun | None
    ) -> Members | None:
        run = run or await inspect_run(self._chat, turn)
        while run and not await self._send_events(run, turn, deliver):
            # After a restore the offset is gone, but the run may still contain text.
            run = await inspect_run(self._chat, turn)
        if run and not run.has_ended:
            return None
        if run:
            self._followed = turn["run"]

        frame = await self._read_after(tail.offset, _SETTLE_SECONDS)
        if frame["records"]:
            return frame
        # If the tab leaves, a stored end must still reach `on_end`.
        settling = tracked(append_end(self._chat, Log(tail, [turn]), run))
        record, _, refusal = await asyncio.shield(settling)
        if not refusal:
            return await self._read_after(tail.offset)
        unsaved = {**_shown(record), "how": "failed", "problem": problem_of(refusal)}
        await deliver(as_event({"unsaved": unsaved}, CONTENT_TYPE))
        if not self._position.is_live:
            return None
        return await self._read_after(tail.offset, _IDLE_SECONDS)

    async def _send_events(self, run: StoredRun, turn: Record, deliver: Deliver) -> bool:
        """Sends events until the run ends, if the tab waits. False if the run's offset is gone."""

        async def on_data(data: bytes) -> None:
            self._heard_at = time.monotonic()
            run.push(data)
            if texts := run.texts[self._sent :]:
                self._sent += len(texts)
                await deliver(b'data: {"events":[%b]}\n\n' % ",".join(map(json_of, texts)).encode())

        await on_data(b"")
        options = self._chat.options
        follower = Follower(run.incarnation, Page(b"", run.incarnation.offset), on_data)
        while self._position.is_live and not run.has_ended:
            was_empty = run.is_empty
            outcome = await follower.run(options.heartbeat if was_empty else options.dead_after)
            if outcome == "closed":
                run.is_closed = run.has_ended = True
            elif outcome != "silent":
                return outcome != "gone"
            elif not was_empty or (run.is_empty and is_overdue(turn)):
                closing = await close_run(run.incarnation, "interrupted", follower.page.offset)
                if isinstance(closing, AnswerError):
                    run.give_up("interrupted")
        return True


def _shown(record: Record) -> Record:
    """A record without the members that only workers need."""
    return omit(record, "claims", "dropped", "metadata", "unexplained", "unknown", "same")
