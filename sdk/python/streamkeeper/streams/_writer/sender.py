"""Sends the messages of a writer, and decides what each refusal of an append means."""

from __future__ import annotations

import asyncio
import math
import sys
import time
from _thread import RLock
from collections.abc import Callable

from ..._client.batcher import Result, batcher
from ..._client.credentials import Target
from ..._client.failure import Failure
from ..._client.incarnation import route_of
from ..._client.logs import is_delivering
from ..._client.producer import APPEND_BYTES, Append, Producer, Queue, size_of
from ..._client.responses import Reply
from ..._client.tasks import logger, spawn
from .._errors import StreamError, StreamErrorCode
from .claim import FORGOTTEN, Claim, Settings, ask, epoch_of, guess_above
from .flushes import Flushes, Wake
from .format import format_of
from .link import CLOSE_ADVICE, FRESH_SECONDS, Link, failure_of
from .notes import Progress, difference, digest_after

_BUFFER_BYTES = 4 << 20

_PATIENCE_SECONDS = 1.0
"""Time for the application to receive an error from a call, before it is logged."""

_REMEMBERED_SECONDS = 600.0
"""Time without an append after which a temporary producer checks its epoch. A stream may forget it
after an hour.
"""

_UNKNOWN_PART = (
    "a proxy has refused an append as too large after an attempt without a response, so it is "
    "unknown how much of it is stored"
)

_INHERITED = (
    "this writer has a `name`, and belongs to the parent process: a copy would supersede it. Open "
    "a writer with another name in the child"
)


class Sender(Producer):
    """Its coroutines and private methods run in the background loop, the rest in any thread.

    A signal handler may raise an exception anywhere in `add`. So nothing counts the messages there:
    their number follows from the queue.
    """

    def __init__(self, link: Link, claim: Claim, settings: Settings) -> None:
        self._link = link
        self._settings = settings
        self._format = format_of(settings.content_type)
        self.encode = self._format.encode
        self.is_fenced = settings.fence is not None
        self.has_queue = self.is_fenced
        """Whether `append` only queues, because something else will wait for the messages."""
        self._is_ended = False
        self._is_detached = False
        self.is_aborted = False
        self._is_closed = claim.is_closed
        # gevent does not replace this lock, so it works between all threads.
        self._lock = RLock()
        self._begin(claim)
        self.is_inherited = False
        """Whether this is a copy in the child of a fork, which needs `reopen`."""

    def _begin(self, claim: Claim) -> None:
        super().__init__(claim.id, claim.incarnation_id, self._settings.content_type)
        self._epoch = claim.epoch
        self._sequence = claim.sequence
        self._claim = claim
        self._has_notes = claim.kind == "claimed" and claim.stored is not None
        self._to_skip = claim.stored if claim.stored and self._settings.replay else Progress(0)
        self._skipped = Progress(0, 0 if self._settings.is_checked else None)
        self._is_skipping = self._to_skip.messages > 0
        self._digest = self._batch_digest = self._skipped.digest
        """Of all messages before the batch, and up to its end."""
        self.stored = 0
        self._confirmed = 0
        """The position in the queue up to which the messages are stored."""
        self.offset = claim.offset
        self._answered_at = time.time()
        """By the wall clock, because the monotonic one may stop while a machine sleeps."""
        self._unsent = 0
        """Empty messages that needed no append."""
        self._dropped = 0
        self._batch: list[bytes] = []
        self._batch_bytes = APPEND_BYTES
        self._shared_with: Target | None = None
        self._waiters = 0
        self.flushes = Flushes()
        self._was_awaited = False
        """Whether a call has waited for the last append. The next one then waits for no others."""
        self._is_idle = True
        """Whether the next message must wake the loop."""
        self._wants_close = False
        self._error: StreamError | None = None
        self._is_excused = self.is_fenced
        """Whether the application needs no report of a loss."""
        self._has_given_up = False
        self._is_logged = False

    @property
    def count(self) -> int | None:
        inherited = self._claim.stored
        return None if inherited is None else inherited.messages + self._unsent + self.stored

    @property
    def position(self) -> int:
        """The position in the queue after the last message."""
        return self._queue.pushed

    def has_stored(self, position: float) -> bool:
        return self._confirmed >= position

    @property
    def has_failed(self) -> bool:
        return bool(self._error)

    @property
    def is_full(self) -> bool:
        return self._queue.size + len(self._append.body) > _BUFFER_BYTES

    @property
    def is_settled(self) -> bool:
        """Whether nothing remains to wait for."""
        return bool(self._error) or (self.has_stored(self.position) and not self._is_closing)

    @property
    def _is_closing(self) -> bool:
        return self._wants_close and not self._is_closed

    def add(self, data: bytes) -> int:
        """Queues an encoded message, and returns the position after it."""
        with self._lock:
            if self._error or self._is_ended or sys.is_finalizing():
                self.check_open()
            if self._is_skipping:
                self._skip(data)
                return 0
            if self._is_closed:
                self._error = self._own_error("closed", f"the stream is closed. {CLOSE_ADVICE}")
                self.check()
            # An append needs data or a note.
            if not data and not self._has_notes:
                self._unsent += 1
                return 0
            self._queue.push(data)
            position = self._queue.pushed
        if self._is_idle:
            self._wake()
        return position

    def _skip(self, data: bytes) -> None:
        skipped = Progress(self._skipped.messages + 1, digest_after(self._skipped.digest, [data]))
        if skipped.messages == self._to_skip.messages:
            self._compare(skipped)
            self.check()
            self._digest = self._batch_digest = skipped.digest
            self._is_skipping = False
        self._skipped = skipped

    def _compare(self, skipped: Progress) -> None:
        if reason := difference(skipped, self._to_skip):
            self._error = self._own_error("other_input", reason)

    def _wake(self) -> None:
        """Runs in any thread."""
        try:
            self._is_idle = False
            # An urgent append must end the batcher's pause.
            shared = None if self._was_awaited else self._batcher
            if not (shared and shared.call_after_pause(self._resume)):
                self._loop.call_soon_threadsafe(self._resume)
        except BaseException:
            self._is_idle = True
            raise

    def call_at(self, position: int, wake: Wake) -> None:
        """Calls a function when `reach` would return. `flushes.end` gives up the wait."""
        self.flushes.add(position, wake)
        # `add` may have been interrupted before it woke the loop.
        if self.flushes and (self._is_idle or not self._was_awaited):
            self._loop.call_soon_threadsafe(self._hurry)

    def end(self, closes: bool) -> bool:
        """Refuses further messages. Those in the queue still travel, and then the stream is closed,
        unless an earlier call has detached. Returns whether this call is the first.
        """
        with self._lock:
            is_first = not self._is_ended
            if is_first:
                self._is_detached = not closes
            self._is_ended = True
        if closes and not (self._is_detached or self._error):
            self._compare(self._skipped)
            self._wants_close = not self._error
            self._wake()
        return is_first

    def abort(self, reason: str) -> None:
        """Ends the writer at once, and discards its queue without a report."""
        self.is_aborted = self._is_excused = True
        self.is_inherited = False
        self._error = self._error or self._own_error("closed", reason)
        self._loop.call_soon_threadsafe(self._discard)

    def give_up_after(self, seconds: float, reason: str) -> None:
        self._loop.call_soon_threadsafe(self._loop.call_later, seconds, self.give_up, reason)

    def disown(self) -> None:
        """Ends the copy in the child of a fork. Its messages are those of the parent."""
        self._lock = RLock()
        self._is_excused = True
        self.has_queue = False
        self._queue = Queue()
        self._confirmed = 0
        if self._error:
            return
        if self._settings.name:
            self._error = self._own_error("refused", _INHERITED)
        elif self._is_ended:
            self._error = self._own_error("closed", "this writer has ended")
        else:
            self.is_inherited = True

    async def reopen(self) -> None:
        """Continues in the child of a fork, as a new producer with an empty queue."""
        if self.is_inherited:
            self._link.forget_threads()
            self._begin(self._claim.for_new_writer())
            self._answered_at = -math.inf
            self.is_inherited = False

    def check(self) -> None:
        """Raises the error that has ended the writer, if there is one."""
        if not self._error:
            return
        if self._has_given_up:
            self.report_loss()
        # A logging handler that writes the report of this error has not handled the error.
        self._is_excused |= not is_delivering()
        raise self._error.with_traceback(None)

    def check_stored(self, position: float) -> None:
        """Raises the writer's error, unless it concerns only messages after a position."""
        if not self.has_stored(position):
            self.check()

    def check_open(self) -> None:
        """Raises an error if the writer takes no messages."""
        self.check()
        if self._is_ended:
            raise self._own_error("closed", "this writer has ended")
        if sys.is_finalizing():
            raise self._own_error("closed", "the program has ended")

    def check_closable(self) -> None:
        self.check()
        if self._is_detached:
            raise self._own_error("closed", "this writer has ended")

    def report_loss(self) -> None:
        """Logs once what the writer's error has left undone, unless a call has raised it."""
        if not self._error or self._is_excused or self._is_logged:
            return
        self._is_logged = True
        if lost := len(self._batch) + len(self._queue.messages) + self._dropped:
            logger.error("%s. Messages that are not confirmed: %d", self._error, lost)
        elif self._is_closing:
            logger.error("%s. The stream may still be open", self._error)

    async def ready(self) -> None:
        """Waits until the buffer has room, or the writer has failed."""
        await self._until(lambda: not self.is_full)

    async def reach(self, position: float) -> None:
        """Waits until the messages up to a position are stored, or the writer has failed."""
        await self._until(lambda: self.has_stored(position))

    async def drain(self, position: int) -> None:
        """As `reach`, but also waits for a close that has begun."""
        await self._until(lambda: self.has_stored(position) and not self._is_closing)

    async def finish(self) -> None:
        """As `drain`, for all messages of a writer that has ended."""
        await self.drain(self.position)

    def _own_error(self, code: StreamErrorCode, message: str) -> StreamError:
        return self._link.error(Failure(code, message))

    async def _until(self, is_done: Callable[[], bool]) -> None:
        self._waiters += 1
        try:
            while not self._error and not is_done():
                self._hurry()
                await self._progress.wait()
        finally:
            self._waiters -= 1

    def _hurry(self) -> None:
        self._resume()
        if self._batcher:
            self._batcher.hurry()

    @property
    def _is_awaited(self) -> bool:
        return bool(self._waiters or self.flushes)

    @property
    def _is_active(self) -> bool:
        return not self._error

    def _resume(self) -> None:
        if self._is_sending or self._error:
            return
        # In this order, either `add` sees this change, or the test sees the message.
        self._is_idle = True
        if not (self._queue.messages or self._is_closing):
            return
        self._is_idle = False
        self._is_sending = True
        is_remembered = abs(time.time() - self._answered_at) < _REMEMBERED_SECONDS
        if self._claim.kind == "temporary" and not is_remembered:
            self._single = spawn(self._check_epoch_and_send(), self.fail)
        elif self._link.is_fresh or not self._claim.batch_name:
            self._send()
        else:
            self._single = spawn(self._renew_and_send(), self.fail)

    async def _check_epoch_and_send(self) -> None:
        """After an attempt without a response, it would be too late to change the epoch."""
        offer = await ask(self._link, self._claim, note="0")
        if offer.headers.get("producer-note") == "0" and epoch_of(offer):
            self._epoch = epoch_of(offer)
            self._sequence = 0
        self._send()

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
        self._submit(is_urgent=self._was_awaited or self._is_awaited)

    def _take(self) -> Append:
        self._link.has_doubt = False
        return self._take_again()

    def _take_again(self) -> Append:
        batch = self._take_batch(self._batch_bytes)
        if not batch:
            return Append(closes=True)
        progress = Progress((self.count or 0) + len(batch), self._batch_digest)
        note = self._settings.note(progress) if self._has_notes else None
        return Append(self._format.join(batch), note=note)

    def _take_batch(self, limit: int) -> list[bytes]:
        self._batch = self._queue.take(limit)
        self._batch_digest = digest_after(self._digest, self._batch)
        return self._batch

    def settle(self, result: Result) -> None:
        if self._error:
            return
        status = result.get("status")
        if status in (200, 204):
            self._stored(result.get("offset"))
            return
        self._link.has_doubt = not (isinstance(status, int) and 400 <= status < 500)
        self._send_alone(self._link.pause_after(result))

    async def _post(self, delay: float) -> None:
        """A 413 splits the batch. If an earlier attempt is in doubt, a repetition may then be that
        of any version of the batch, and the stored note tells which.
        """
        if delay:
            await asyncio.sleep(delay)
        link = self._link
        versions: dict[str | None, int] = {}
        """The sizes of the versions that may be stored, by their notes."""
        stored_size = None
        while True:
            body = self._append.body
            reply = await link.request("POST", self._headers(), body, accept=(403, 409, 413))
            if reply.is_success:
                if reply.status == 200 or not versions:
                    break
                if stored_size:
                    self._queue.put_back(self._batch)
                    self._take_batch(stored_size)
                    break
                versions[self._append.note] = size_of(self._batch)
                stored_size = await self._stored_version(versions)
                # One more repetition proves that the note was that of this epoch.
                link.has_doubt = True
                continue
            error = failure_of(reply)
            if error.code == "closed" and not self._batch:
                break
            if error.code == "too_large" and len(self._batch) > 1:
                if link.has_doubt:
                    versions[self._append.note] = size_of(self._batch)
                self._batch_bytes = size_of(self._batch) // 2
            elif error.code == "superseded" and self._may_change_epoch:
                self._change_epoch(reply)
            elif error.code == "superseded" and self._claim.kind == "temporary":
                raise error.restated(message=FORGOTTEN)
            else:
                raise error
            self._queue.put_back(self._batch)
            self._append = self._take_again()
            if versions and not self._has_notes and self._claim.kind != "guessed":
                self._append = self._append._replace(note=f"part-{len(self._batch)}")
        self._stored(reply.headers.get("stream-next-offset"))

    async def _stored_version(self, versions: dict[str | None, int]) -> int:
        if self._claim.kind != "guessed":
            offer = await ask(self._link, self._claim)
            if offer.is_success and (size := versions.get(offer.headers.get("producer-note"))):
                return size
        raise Failure("too_large", _UNKNOWN_PART)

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

    def _stored(self, offset: str | None) -> None:
        self.offset = offset or self.offset
        self._answered_at = time.time()
        self.stored += len(self._batch)
        self._batch = []
        self._digest = self._batch_digest
        self._confirmed = self._queue.taken
        self._is_closed = self._append.closes
        self._was_awaited = self._is_awaited
        self._advance()
        self._resume()
        self.flushes.reach(self._confirmed)

    def give_up(self, reason: str) -> None:
        """Ends the writer if it still has work. It runs in the background loop."""
        if not self.is_settled:
            self._has_given_up = True
            self.fail(Failure("closed", reason))

    def fail(self, error: Exception) -> None:
        if isinstance(error, Failure):
            own = self._link.error(error)
        else:
            own = self._own_error("refused", f"the append has failed: {error!r}")
            own.__cause__ = error
        self._discard(own)
        # The application may never call the writer again.
        self._loop.call_later(_PATIENCE_SECONDS, self.report_loss)

    def _discard(self, error: StreamError | None = None) -> None:
        if self._single:
            self._single.cancel()
        # In this order, a thread that sees the error can count the loss.
        self._dropped += len(self._queue.take(sys.maxsize))
        self._error = self._error or error
        self._progress.notify()
        self.flushes.reach(math.inf)
