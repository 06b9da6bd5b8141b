"""The only writer of an answer's stream. It paces its appends, sends heartbeats, and notices when
another client ends the stream.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Literal

from ..._client.batcher import Result, batcher
from ..._client.producer import APPEND_BYTES, Append, Producer
from ..errors import AnswerError
from .feed import Feed
from .stream import MISSING, Incarnation, Page
from .watch import Watch

State = Literal["open", "closed", "overtaken", "fenced", "failed"]
"""`overtaken`: another client has closed, replaced or deleted the stream. `fenced`: it has taken a
later epoch.
"""

_QUEUE_BYTES = 1 << 20
_SINGLE_PACE_SECONDS = 0.04
"""Least time between small appends that cannot be shared."""
_LAZY_SECONDS = 0.1
"""Period of the appends that no client waits for. All writers send them at the same moments."""
_THINKING_SECONDS = 0.1
"""A message after this silence may be the first token, which follows an opening event."""
_WATCH_SECONDS = 0.4


class AnswerProducer(Producer):
    """`on_abort` is called if it leaves the state `open` for another reason than `close`. Call
    `release` at the end.
    """

    def __init__(self, incarnation: Incarnation, id: str, heartbeat: bytes) -> None:
        super().__init__(id, incarnation.id, incarnation.content_type)
        self.incarnation = incarnation
        self.state: State = "open"
        self.error: AnswerError | None = None
        self.feed = Feed(incarnation)
        self._heartbeat = heartbeat
        self.on_abort: Callable[[], object] = lambda: None
        self._options = incarnation.stream.options
        route = incarnation.route
        self._share(batcher(self._options, route.url) if route else None, route)
        if self._batcher:
            self._batcher.join()
            if self._options.run_ahead:
                self._batcher.remember_proof()
        self._first_event = 1
        """The number of the append that will have the first event."""
        self._is_awaited = True
        """Whether the model is asked only after the first append."""
        self._is_lazy = False
        self._has_thought = False
        """Whether a message has followed a silence. Only the first such message is hurried."""
        self._is_hurried = False
        self._is_closing = False
        self._sent_at = time.monotonic()
        self._pause: asyncio.Handle | None = None
        self._watch = Watch(incarnation, self._suspect)
        self._timer = self._loop.call_soon(self._tick)

    @property
    def is_full(self) -> bool:
        """Whether the source should wait for `progress`."""
        return self._queue.size >= _QUEUE_BYTES and self.state == "open"

    @property
    def is_behind(self) -> bool:
        """Whether data waits to be stored."""
        return self.state == "open" and (self._is_sending or bool(self._queue.messages))

    @property
    def is_collecting(self) -> bool:
        """Whether data waits only because the producer is lazy."""
        return self._is_lazy and not self._is_sending

    def set_lazy(self, is_lazy: bool) -> None:
        """Collects messages for longer, while the only client receives them in another way."""
        self._is_lazy = is_lazy
        if not is_lazy and self._pause:
            self._send()

    def add(self, message: bytes) -> None:
        """Queues data that one append will contain as a whole. Does nothing after the end."""
        if self.state == "open" and not self._is_closing:
            self._queue.push(message)
            if not self._is_sending:
                if not self._has_thought:
                    self._note_silence(message)
                self._schedule()

    def open_if_proven(self, message: bytes, is_proven: bool = False) -> bool:
        """If the caller or other writers have shown that the credential works, queues a first
        message that goes with the next one, or with a tick.
        """
        if not (is_proven or (self._batcher and self._batcher.is_proven)):
            return False
        self._queue.push(message)
        self.take_over()
        return True

    def take_over(self) -> None:
        """Begins without an append that the model waits for."""
        self._first_event = 0
        self._is_awaited = False

    def progress(self) -> asyncio.Future[None]:
        """Completes when the next append is stored, or cannot be."""
        return self._progress.wait()

    async def flush(self) -> None:
        """Waits until all is stored, or cannot be."""
        while self.is_behind:
            self._send()
            await self.progress()

    async def close(self, last: bytes = b"") -> None:
        """Closes the stream after the queue and this data, and waits for the outcome."""
        self.add(last)
        self._is_closing = True
        await self.flush()

    def fail(self, error: Exception) -> None:
        """Gives up on the data that is not stored."""
        if self.state != "open":
            return
        if isinstance(error, AnswerError):
            self.error = error
        else:
            self.error = AnswerError(
                "unavailable",
                f"POST {self.incarnation.stream.url}: the append has failed: {error!r}",
            )
            self.error.__cause__ = error
        self._abort("failed")

    def release(self) -> None:
        """Ends all activity. Readers continue at the server."""
        if self.state == "open":
            self._leave("failed")
        self.feed.end(has_failed=self.state == "failed")

    @property
    def _is_active(self) -> bool:
        return self.state == "open"

    def settle(self, result: Result) -> None:
        if self.state != "open":
            return
        status = result.get("status")
        offset = result.get("offset")
        if self._batcher:
            self._batcher.is_proven = status in (200, 204)
        if status in (200, 204) and isinstance(offset, str):
            self._stored(
                offset, is_new=status == 200 or (not self._append.body and offset == self.feed.tail)
            )
        else:
            self._send_alone(result.get("retryAfter") or 0)

    def _note_silence(self, message: bytes) -> None:
        if not (self._is_starting or self._is_lazy or message == self._heartbeat):
            silence = time.monotonic() - self._sent_at
            self._has_thought = self._is_hurried = silence >= _THINKING_SECONDS

    def _schedule(self) -> None:
        if self._pause and self._queue.size < APPEND_BYTES:
            return
        pace = min(self._options.flush_interval, self._options.heartbeat)
        if not self._batcher or not self._batcher.is_usable:
            pace = max(pace, _SINGLE_PACE_SECONDS)
        may_wait = self._is_lazy or (pace and not self._is_starting)
        if not may_wait or self._queue.size >= APPEND_BYTES:
            self._send()
            return
        now = time.monotonic()
        least = _LAZY_SECONDS - now % _LAZY_SECONDS if self._is_lazy else 0
        self._pause = self._loop.call_later(max(self._sent_at + pace - now, least), self._send)

    @property
    def _is_starting(self) -> bool:
        """Whether a user waits for the first event."""
        return self._sequence <= self._first_event

    def _send(self) -> None:
        if self._pause:
            self._pause.cancel()
            self._pause = None
        if self._is_sending or self.state != "open":
            return
        self._submit(self._is_starting or self._is_hurried)
        self._is_hurried = False

    def _take(self) -> Append:
        body = b"".join(self._queue.take(APPEND_BYTES))
        self._sent_at = time.monotonic()
        closes = self._is_closing and not self._queue.messages
        # Only one writer can make the first append.
        return Append(body, closes, stream_seq=None if self._sequence else "0")

    async def _post(self, delay: float) -> None:
        stream = self.incarnation.stream
        is_start = self._is_awaited and not self._sequence
        retry_for = self._options.start_timeout if is_start else self._options.retry_timeout
        if delay := min(delay, retry_for):
            await asyncio.sleep(delay)
        reply = await stream.request(
            "POST",
            retry_for - delay,
            headers=self._headers(),
            body=self._append.body,
            accept=(403, 409, 412, *MISSING),
            is_bulk=not self._is_starting,
        )
        self._single = None
        if reply.is_success:
            offset = reply.headers.get("stream-next-offset")
            self._stored(offset, is_new=reply.status == 200)
        elif reply.status == 403 and "producer-epoch" in reply.headers:
            self._abort("fenced")
        elif reply.status == 403 or (
            reply.status == 409 and self._sequence and "stream-closed" not in reply.headers
        ):
            raise stream.refusal("POST", reply)
        else:
            self._abort("overtaken")

    def _stored(self, offset: str | None, is_new: bool) -> None:
        append = self._append
        if is_new and offset:
            self.feed.publish(Page(append.body, offset, append.closes))
        else:
            self.feed.skip_to(offset)
        self._advance()
        if append.closes:
            self._leave("closed")
        elif self._queue.messages:
            self._schedule()

    def _tick(self) -> None:
        now = time.monotonic()
        heartbeat = self._options.heartbeat
        silence = now - self._sent_at
        if not self._is_sending:
            if (
                not self._sequence
                and self._queue.messages
                and silence >= min(heartbeat, _WATCH_SECONDS / 2)
            ):
                self._first_event = 1
                self._send()
            elif silence >= heartbeat:
                self._beat()
            elif silence >= _WATCH_SECONDS / 2:
                self._watch.check(self.feed.tail, self._batcher)
        # All writers ask at the same moments, so they share one request.
        to_watch = _WATCH_SECONDS * 1.1 - (now + _WATCH_SECONDS * 0.1) % _WATCH_SECONDS
        self._timer = self._loop.call_later(
            max(min(to_watch, heartbeat - silence % heartbeat), 0.001), self._tick
        )

    def _suspect(self, tail: str) -> None:
        """The response to an append says what has happened to the stream."""
        if tail == self.feed.tail and not self._is_sending:
            self._beat()

    def _beat(self) -> None:
        if not self._queue.messages:
            self.add(self._heartbeat)
        self._send()

    def _abort(self, state: State) -> None:
        self._leave(state)
        self.on_abort()

    def _leave(self, state: State) -> None:
        self.state = state
        if self._batcher:
            self._batcher.leave()
        self._batcher = None
        self._queue.messages.clear()
        self._watch.end()
        for activity in (self._timer, self._pause, self._single):
            if activity:
                activity.cancel()
        self._progress.notify()
