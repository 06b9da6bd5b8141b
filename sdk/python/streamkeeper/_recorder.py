"""Writes one answer: appends in order and exactly once, heartbeats, and the watch for a stop."""

from __future__ import annotations

import asyncio
import secrets
import time
from contextlib import suppress
from typing import Callable

from ._connections import pool
from ._errors import AnswerError
from ._events import CONTENT_TYPE, HEARTBEAT, OPENING, Ending, Splitter, detect, last_event
from ._stream import MISSING, Page, Stream, incarnation_of, problem

_QUEUE_BYTES = 1 << 20
_BATCH_BYTES = 1 << 19
"""Half of the largest body that nginx accepts by default."""
_MAX_ROUNDS = 10
_PACE_SECONDS = 0.04
"""Shortest time between small appends. A request costs more processor time than many events do."""
_QUIET_SECONDS = 0.25
"""Silence after which a writer watches its stream. A busy one learns of a stop from its appends."""
_FAREWELL_SECONDS = 2.0


async def record(stream: Stream, on_abort: Callable[[], object]) -> Recorder:
    """Creates the stream of a new answer, in place of an earlier one.

    `on_abort` is called if the answer ends before its source does.
    """
    patience = stream.options.start_timeout
    headers = {"content-type": CONTENT_TYPE, "stream-ttl": str(stream.options.ttl), "if-none-match": "*"}
    for _ in range(_MAX_ROUNDS):
        response = await stream.request("PUT", patience, headers=headers, accept=(412,))
        if response.is_success:
            recorder = Recorder(stream, incarnation_of(response), stream.next_offset("PUT", response), on_abort)
            await recorder.start()
            return recorder
        if earlier := await stream.first_page():
            await stream.end("replaced", earlier)
            await stream.delete(earlier.incarnation)
    raise AnswerError("replaced", f"PUT {stream.url}: other requests have taken the name {_MAX_ROUNDS} times in a row")


class Recorder:
    """The only writer of one life of a stream. One append is in flight; what waits goes into the next."""

    def __init__(self, stream: Stream, incarnation: str | None, offset: str, on_abort: Callable[[], object]) -> None:
        self.stream = stream
        self.incarnation = incarnation
        self.first_offset = offset
        self.stopped = False
        """Whether another client has stopped, replaced or deleted the answer."""
        self.error: AnswerError | None = None
        """The reason why the rest of the answer cannot be stored."""
        self._on_abort = on_abort
        self._format = stream.options.format
        self._producer = secrets.token_hex(16)
        self._sequence = 0
        self._splitter = Splitter()
        self._queue = bytearray()
        self._is_closing = False
        self._is_done = False
        self._tail = offset
        self._newest: tuple[str, Page] | None = None
        self._quiet_since: float | None = None
        self._has_work = asyncio.Event()
        self._progress = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def is_aborted(self) -> bool:
        """Whether the answer has ended before its source."""
        return self.stopped or self.error is not None

    async def start(self) -> None:
        """Claims the stream for this producer, unless the answer was stopped or replaced meanwhile."""
        if await self._append(OPENING, False, self.stream.options.start_timeout) >= 300:
            self._abort()
            self._is_done = True
        else:
            self._tasks = [asyncio.create_task(self._send()), asyncio.create_task(self._watch())]

    async def write(self, data: bytes) -> None:
        """Queues bytes, and waits while the queue is full. Does nothing after the end."""
        for start in range(0, len(data), _BATCH_BYTES):
            while len(self._queue) >= _QUEUE_BYTES and not self._is_done:
                await self._progress.wait()
            if self._is_closing or self._is_done:
                break
            try:
                blocks = self._splitter.feed(data[start : start + _BATCH_BYTES])
            except AnswerError:
                # The answer must not continue with a gap, even if the caller does.
                await self.close("failed")
                raise
            self._format = self._format or detect(blocks)
            self._enqueue(b"".join(blocks))
        # A source that never waits must not starve the appends, or its own cancellation.
        await asyncio.sleep(0)

    async def close(self, ending: Ending | None = None) -> None:
        """Ends the answer, completely or with the reason why not, and waits until that is stored."""
        if not self._is_closing:
            self._enqueue(last_event(ending, self._format) if ending else b"".join(self._splitter.finish()))
            self._is_closing = True
            self._has_work.set()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def interrupt(self) -> None:
        """Ends the answer of a cancelled source, without delaying a shutdown for long."""
        try:
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self.close("interrupted"), _FAREWELL_SECONDS)
        finally:
            self._cancel()

    async def discard(self) -> None:
        """Deletes the answer."""
        self._cancel()
        await self.stream.delete(self.incarnation)

    async def page_after(self, offset: str) -> Page | None:
        """Waits for stored data after an offset. Returns it if it is the newest append, which saves a request."""
        while offset == self._tail and not self._is_done:
            await self._progress.wait()
        return self._newest[1] if self._newest and self._newest[0] == offset else None

    def _enqueue(self, data: bytes) -> None:
        if data:
            self._queue += data
            self._quiet_since = None
            self._has_work.set()

    def _take_batch(self) -> bytes:
        """Removes whole blocks from the queue: as many as fit into an append, and at least one."""
        last = self._queue.rfind(b"\n\n", 0, _BATCH_BYTES)
        end = (last if last >= 0 else self._queue.find(b"\n\n")) + 2
        batch = bytes(self._queue[:end])
        del self._queue[:end]
        if not self._queue:
            self._has_work.clear()
        return batch

    async def _send(self) -> None:
        options = self.stream.options
        try:
            closes = False
            while not closes and not self._is_done:
                timer = asyncio.get_running_loop().call_later(options.heartbeat, self._enqueue, HEARTBEAT)
                try:
                    await self._has_work.wait()
                finally:
                    timer.cancel()
                began = time.monotonic()
                async with pool(options.url).appends:
                    body = self._take_batch()
                    closes = self._is_closing and not self._queue
                    if await self._append(body, closes, began + options.retry_timeout - time.monotonic()) >= 300:
                        self._abort()
                        return
                if not self._is_closing and len(self._queue) < _BATCH_BYTES:
                    await asyncio.sleep(began + _PACE_SECONDS - time.monotonic())
        except AnswerError as error:
            self._abort(error)
            with suppress(AnswerError):
                await self.stream.close(last_event("failed", self._format), self.incarnation)
        finally:
            self._cancel()

    async def _append(self, body: bytes, closes: bool, patience: float) -> int:
        """Returns the status: a success, or one that means that another client has ended the answer."""
        headers = {"producer-id": self._producer, "producer-epoch": "0", "producer-seq": str(self._sequence)}
        if body:
            headers["content-type"] = CONTENT_TYPE
        if closes:
            headers["stream-closed"] = "true"
        response = await self.stream.request(
            "POST", patience, headers=headers, incarnation=self.incarnation, body=body, accept=(409, 412, *MISSING)
        )
        if response.status_code == 409 and problem(response, "code") != "stream_closed":
            raise self.stream.refusal("POST", response)
        if response.is_success:
            tail = self.stream.next_offset("POST", response)
            # After a repeated append (204) the tail may include another client's last event.
            is_exact = response.status_code == 200
            self._newest = (self._tail, Page(body, tail, closed=closes)) if is_exact else None
            self._tail = tail
            self._sequence += 1
            self._quiet_since = None if self._queue else time.monotonic()
            self._notify()
        return response.status_code

    async def _watch(self) -> None:
        options = self.stream.options
        seen = self._tail
        while not self._is_done:
            quiet = time.monotonic() - self._quiet_since if self._quiet_since else 0
            if quiet < _QUIET_SECONDS:
                await asyncio.sleep(_QUIET_SECONDS - quiet)
                continue
            try:
                page = await self.stream.read(max(seen, self._tail), options.retry_timeout, wait=2 * options.heartbeat)
            except AnswerError as error:
                if error.code == "unavailable":
                    await asyncio.sleep(_QUIET_SECONDS)
                    continue
                # The answer continues, and learns of a stop with its next append.
                options.on_error(error)
                return
            if self._is_closing:
                return
            if page is None or page.closed:
                self._abort()
                self._cancel()
                return
            seen = page.offset

    def _abort(self, error: AnswerError | None = None) -> None:
        if not self.is_aborted:
            self.stopped, self.error = error is None, error
            self._is_closing = True
            self._on_abort()

    def _cancel(self) -> None:
        self._is_done = True
        self._notify()
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()

    def _notify(self) -> None:
        self._progress.set()
        self._progress = asyncio.Event()
