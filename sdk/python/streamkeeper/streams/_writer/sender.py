"""Sends the messages of a writer, and decides what each refusal of an append means."""

from __future__ import annotations

import asyncio
from _thread import RLock
from collections.abc import Callable
from typing import Any

from ..._client.batcher import Result, batcher
from ..._client.credentials import Target
from ..._client.failure import Failure
from ..._client.incarnation import route_of
from ..._client.producer import APPEND_BYTES, Append, Producer, size_of
from ..._client.responses import Reply
from ..._client.tasks import logger, spawn
from .._errors import StreamError, StreamErrorCode
from .claim import Claim, Settings, epoch_of, guess_above
from .format import format_of
from .link import FRESH_SECONDS, Link, failure_of

_BUFFER_BYTES = 4 << 20

_PATIENCE_SECONDS = 1.0
"""Time for the application to receive an error from a call, before it is logged."""


class Sender(Producer):
    """Its coroutines and private methods run in the background loop, the rest in any thread."""

    def __init__(self, link: Link, claim: Claim, settings: Settings) -> None:
        super().__init__(claim.id, claim.incarnation_id, settings.content_type)
        self._epoch = claim.epoch
        self._sequence = claim.sequence
        self._link = link
        self._claim = claim
        self._format = format_of(settings.content_type)
        self._has_notes = claim.kind == "claimed" and claim.stored is not None
        self._to_skip = (claim.stored or 0) if settings.replay else 0
        # gevent does not replace this lock, so it works between all threads.
        self._lock = RLock()
        self.added = 0
        self.stored = 0
        self._unsent = 0
        """Empty messages that needed no append."""
        self._batch: list[bytes] = []
        self._batch_bytes = APPEND_BYTES
        self._shared_with: Target | None = None
        self._waiters = 0
        self._is_idle = True
        """Whether the next message must wake the loop."""
        self._is_ended = False
        self.is_detached = False
        self._wants_close = False
        self._is_closed = claim.is_closed
        self._error: StreamError | None = None
        self._reported = 0
        """The application knows the fate of this many messages."""

    @property
    def count(self) -> int | None:
        inherited = self._claim.stored
        return None if inherited is None else inherited + self._unsent + self.stored

    def may_store(self, added: int) -> bool:
        """Whether some of the first messages are on their way, and not reported as lost."""
        return not self._error and added > max(self.stored, self._reported)

    def add(self, message: Any) -> bool:
        """Queues a message. Returns whether the caller must wait for `ready`."""
        with self._lock:
            if self._error or self._is_ended:
                self.check()
                raise self._own_error("closed", "this writer has ended")
            # A message that was refused in the last run has not counted, so it is refused again.
            data = self._format.encode(message)
            if self._to_skip:
                self._to_skip -= 1
                return False
            if self._is_closed:
                self._error = self._own_error("closed", "the stream is closed")
                self.check()
            # An append needs data or a note.
            if not data and not self._has_notes:
                self._unsent += 1
                return False
            self.added += 1
            self._queue.push(data)
        if self._is_idle:
            self._is_idle = False
            self._loop.call_soon_threadsafe(self._resume)
        return self._is_full()

    def end(self, closes: bool) -> None:
        """Refuses further messages. Those in the queue still travel."""
        with self._lock:
            if not self._is_ended:
                self.is_detached = not closes
            self._is_ended = True

    def disown(self) -> None:
        """Ends the copy in the child of a fork, which has no background loop."""
        self._lock = RLock()
        self._reported = self.added
        self._error = self._own_error("refused", "this writer belongs to the parent process")

    def check(self) -> None:
        """Raises the error that has ended the writer, if there is one."""
        if self._error:
            self._reported = self.added
            raise self._error.with_traceback(None)

    def report_loss(self, added: int) -> None:
        """Logs it once if some of the first messages are not confirmed."""
        if added > max(self.stored, self._reported):
            self._reported = added
            error = self._error or self._own_error("closed", "the program ends")
            logger.error("%s. Messages that are not confirmed: %d", error, added - self.stored)

    async def ready(self) -> None:
        """Waits until the buffer has room, or the writer has failed."""
        await self._until(lambda: not self._is_full())

    async def flush(self) -> None:
        """Waits until the messages that were added so far are stored, or the writer has failed."""
        added = self.added
        await self._until(lambda: self.stored >= added)

    async def close(self) -> None:
        """Waits until the stream is closed after the queue, or the writer has failed."""
        if self.is_detached:
            raise self._own_error("closed", "this writer has ended")
        self._wants_close = True
        await self._until(lambda: self._is_closed)

    def _own_error(self, code: StreamErrorCode, message: str) -> StreamError:
        return self._link.error(Failure(code, message))

    def _is_full(self) -> bool:
        return self._queue.size + len(self._append.body) > _BUFFER_BYTES

    async def _until(self, is_done: Callable[[], bool]) -> None:
        self._waiters += 1
        try:
            while not self._error and not is_done():
                self._resume()
                if self._batcher:
                    self._batcher.hurry()
                await self._progress.wait()
        finally:
            self._waiters -= 1

    @property
    def _is_active(self) -> bool:
        return not self._error

    def _resume(self) -> None:
        if self._is_sending or self._error:
            return
        # In this order, either `add` sees the flag, or the test sees the message.
        self._is_idle = True
        if not self._queue.messages and (self._is_closed or not self._wants_close):
            return
        self._is_idle = False
        self._is_sending = True
        if self._link.is_fresh or not self._claim.batch_name:
            self._send()
        else:
            spawn(self._renew_and_send(), self.fail)

    async def _renew_and_send(self) -> None:
        """A shared request has the credentials of its batcher, so they are renewed before it."""
        try:
            await self._link.renew(FRESH_SECONDS)
        except Failure:
            # A single request calls the function again, and reports its failure.
            self._take_alone()
        else:
            self._send()

    def _send(self) -> None:
        target = self._link.target
        if target is not self._shared_with:
            self._shared_with = target
            route = route_of(target.url, self._claim.batch_name)
            shared = batcher(target.access, route.url, self._link.limit) if route else None
            self._share(shared, route)
        self._submit(is_urgent=self._waiters > 0)

    def _take(self) -> Append:
        self._link.has_doubt = False
        return self._take_again()

    def _take_again(self) -> Append:
        batch = self._batch = self._queue.take(self._batch_bytes)
        if not batch:
            return Append(closes=True)
        note = str((self.count or 0) + len(batch)) if self._has_notes else None
        return Append(self._format.join(batch), note=note)

    def settle(self, result: Result) -> None:
        status = result.get("status")
        if status in (200, 204):
            self._stored()
            return
        self._link.has_doubt = not (isinstance(status, int) and 400 <= status < 500)
        self._send_alone(result.get("retryAfter") or 0)

    async def _post(self, delay: float) -> None:
        if delay:
            await asyncio.sleep(delay)
        link = self._link
        doubted_split = None
        while True:
            body = self._append.body
            reply = await link.request("POST", self._headers(), body, accept=(403, 409, 413))
            if reply.is_success:
                break
            error = failure_of(reply)
            if error.code == "closed" and not self._batch:
                break
            if error.code == "too_large" and len(self._batch) > 1:
                doubted_split = error if link.has_doubt else None
                self._batch_bytes = size_of(self._batch) // 2
            elif error.code == "superseded" and self._may_change_epoch:
                self._change_epoch(reply)
            else:
                raise error
            self._queue.put_back(self._batch)
            self._append = self._take_again()
        # A repetition could be that of the whole batch or of its half.
        if doubted_split and reply.status != 200:
            raise doubted_split
        self._stored()

    @property
    def _may_change_epoch(self) -> bool:
        """A stream may forget a temporary producer, and a guess may be too low. The server would
        not recognize a repetition in another epoch.
        """
        if self._link.has_doubt and self._batch:
            return False
        kind = self._claim.kind
        return kind == "temporary" or (kind == "guessed" and not self._sequence)

    def _change_epoch(self, refusal: Reply) -> None:
        last = epoch_of(refusal)
        self._epoch = guess_above(last) if self._claim.kind == "guessed" else last + 1
        self._sequence = 0

    def _stored(self) -> None:
        self.stored += len(self._batch)
        self._batch = []
        self._is_closed = self._append.closes
        self._advance()
        self._resume()

    def fail(self, error: Exception) -> None:
        if isinstance(error, Failure):
            self._error = self._link.error(error)
        else:
            self._error = self._own_error("refused", f"the append has failed: {error!r}")
            self._error.__cause__ = error
        self._queue.messages.clear()
        self._progress.notify()
        # The application may never call the writer again.
        self._loop.call_later(_PATIENCE_SECONDS, lambda: self.report_loss(self.added))
