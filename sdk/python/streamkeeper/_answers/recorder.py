"""Writes one answer into a stream, and gives it exactly one end."""

from __future__ import annotations

import asyncio
import contextvars
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._client.producer import APPEND_BYTES
from .._client.tasks import spawn
from . import running
from .errors import AnswerError
from .events import (
    FAILURE,
    HEARTBEAT,
    OPENING,
    Ending,
    Reason,
    Splitter,
    detect,
    last_event,
)
from .failures import FailureFinder
from .framing import ExactSplitter, is_cut, kind_of, unwrap
from .lead import Lead
from .store.producer import AnswerProducer
from .store.stream import Incarnation, Stream
from .stored import ending_after

_FAREWELL_SECONDS = 2.0
"""Time for which an interrupted answer waits for the server."""
_BLOCKING_SECONDS = 0.005
"""Time without a turn of the event loop from which on a source is taken for one that blocks."""


class Recorder:
    """Call `begin`, then `write`, then `close`. `on_abort` is called if the answer ends before its
    source does.
    """

    _notes_failure = False
    """Whether an error event of the application fails the answer."""

    def __init__(self, stream: Stream, on_abort: Callable[[], object]) -> None:
        self.stream = stream
        self.id = secrets.token_hex(16)
        self.incarnation: Incarnation | None = None
        self.is_aborted = False
        """Whether the answer has ended before its source."""
        self.stopped = False
        """Whether another client has stopped, replaced or deleted the answer."""
        self.error: AnswerError | None = None
        """The reason why the rest of the answer cannot be stored."""
        self.reason: Reason | None = None
        self.exact_type: str | None = None
        """The content type, if clients get the application's bytes."""
        self.lead: Lead | None = None
        self._reported: Exception | None = None
        """The application's error event. It is the last event, so the package adds none."""
        self._on_abort = on_abort
        self._loop = asyncio.get_running_loop()
        self.finished: asyncio.Future[Any] = self._loop.create_future()
        # A batch runs in the context of any of its answers. Callbacks must see the variables of
        # their own request.
        self._context = contextvars.copy_context()
        self._format = stream.options.format
        self._failures = FailureFinder(self._format)
        self._splitter: Splitter | ExactSplitter = Splitter()
        self._has_blocks = False
        self._producer: AnswerProducer | None = None
        self._ending: asyncio.Task[None] | None = None
        self._cause: BaseException | None = None
        self._busy_since = 0.0
        self._untrack: Callable[[], object] = lambda: None

    def track(self, *, is_job: bool = False) -> None:
        """Lets `shutdown` wait for this answer. For a job, only an explicit call does."""
        if not self._ending:
            self._untrack = running.track(self.shut_down, is_job=is_job)

    async def begin(
        self,
        incarnation: Incarnation,
        *,
        is_own: bool = False,
        is_proven: bool = False,
        is_opened: bool = False,
    ) -> None:
        """Claims the stream by a first append. Aborts the answer if the stream is closed or taken.

        With `is_own`, no model waits for the result of that append. It then only checks the
        credential, which another answer may have done already. With `is_proven`, the caller has
        checked it. With `is_opened`, the caller has made that append.
        """
        producer = AnswerProducer(incarnation, self.id, HEARTBEAT)
        if is_opened:
            producer.take_over()
        elif not (is_own and producer.open_if_proven(OPENING, is_proven)):
            await self._open(producer)
        self._adopt(producer)

    async def try_to_begin(self, incarnation: Incarnation) -> bool:
        """Like `begin`, but changes nothing and returns False if the stream is closed or taken."""
        producer = AnswerProducer(incarnation, self.id, HEARTBEAT)
        await self._open(producer)
        if producer.state != "open":
            producer.release()
            return False
        self._adopt(producer)
        return True

    def _adopt(self, producer: AnswerProducer) -> None:
        self.incarnation = producer.incarnation
        self._producer = producer
        producer.on_abort = lambda: self._abort(
            "failed" if producer.error else "stopped", producer.error
        )
        if producer.state != "open":
            producer.on_abort()

    def run_ahead(self) -> None:
        """Lets the asking client receive the source before it is stored. Call it before
        `declare`.
        """
        if (producer := self._producer) and not self._ending:
            producer.set_lazy(True)
            self.lead = Lead(lambda: producer.set_lazy(False))
            self.lead.add(OPENING)

    async def declare(self, content_type: str) -> None:
        """Sets the type of the source, before its first piece."""
        if self.stream.options.exact or kind_of(content_type) != "events":
            self.exact_type = content_type
            self._splitter = ExactSplitter(content_type)
            self._failures = FailureFinder(self._format, kind_of(content_type) or "text")
            if self._producer and not self._ending:
                self._producer.add(self._splitter.declaration)
                if self.lead:
                    self.lead.add(self._splitter.declaration)
                await self._producer.flush()

    async def write(self, data: bytes, *, may_block: bool = True) -> None:
        """Queues bytes, and waits while the queue is full. Does nothing after the end.

        `may_block` is false for a source in another thread.
        """
        producer = self._producer
        for start in range(0, len(data), APPEND_BYTES):
            while producer and producer.is_full:
                await producer.progress()
            if self._ending or not producer:
                break
            try:
                self._add(producer, self._splitter.feed(data[start : start + APPEND_BYTES]))
            except AnswerError as error:
                # The answer must not continue with a gap, even if the caller does.
                await self.close("failed", error)
                raise
        if self._busy_since and may_block:
            await self._let_loop_run()
        if not self._busy_since and may_block:
            self._busy_since = time.monotonic()
            self._loop.call_soon(self._note_turn)

    async def close(self, ending: Ending | None = None, cause: BaseException | None = None) -> None:
        """Ends the answer, completely or with the reason why not, and waits until that is
        stored.
        """
        await asyncio.wait([self._end(ending or "done", cause)])

    async def close_body(self) -> None:
        """Ends the answer at the end of a response's body, which may be a model's response that was
        cut.
        """
        if not self._ending and not self.exact_type and is_cut(bytes(self._splitter.rest)):
            message = (
                f"{self.stream.url}: the response ends inside an event. "
                "End each event with a blank line"
            )
            self.error = AnswerError("not_event_stream", message)
        await self.close("failed" if self.error else None)

    async def interrupt(self) -> None:
        """Ends the answer of a cancelled source, without delaying a shutdown for long."""
        ending = self._end("interrupted")
        if ending.done():
            return
        await asyncio.wait([ending], timeout=_FAREWELL_SECONDS)
        if self._producer and self._producer.is_behind:
            self._producer.fail(
                AnswerError(
                    "unavailable", f"POST {self.stream.url}: no response before the shutdown"
                )
            )
        await asyncio.wait([ending], timeout=self._hook_seconds + _FAREWELL_SECONDS / 2)
        ending.cancel()

    async def shut_down(self) -> None:
        """Aborts the source, and ends the answer as `interrupted`."""
        error = AnswerError(
            "unavailable", f"{self.stream.url}: the answer was interrupted by a shutdown"
        )
        self._abort("interrupted", None if self._ending else error)
        await self.interrupt()

    @property
    def _hook_seconds(self) -> float:
        """The time that `_run_hook` may take; 0 without a hook."""
        return 0

    async def _run_hook(self, reason: Reason, cause: BaseException | None) -> None:
        """Runs when all events are stored, before the stream is closed. Does not raise."""

    def _add(self, producer: AnswerProducer, blocks: list[bytes]) -> None:
        for block in blocks:
            event = b"".join(Splitter().feed(unwrap(block))) if self.exact_type else block
            may_fail = self._notes_failure and not self._reported
            if may_fail and (failure := self._failures.find(block, event)):
                self._note_failure(producer, failure)
            if not self._format:
                self._format = detect([event])
            self._has_blocks = True
            producer.add(block)
            if self.lead:
                self.lead.add(block, event)

    def _note_failure(self, producer: AnswerProducer, event: bytes) -> None:
        """The comment is stored before any client sees the event, so a retry never joins."""
        text = event[:500].decode(errors="replace").strip()
        self._reported = RuntimeError(f"the response reports an error: {text}")
        if self.lead:
            self.lead.end()
        producer.add(FAILURE)

    def _note_turn(self) -> None:
        self._busy_since = 0.0

    async def _let_loop_run(self) -> None:
        """A source that never waits must not starve the appends, or its own cancellation."""
        blocked = time.monotonic() - self._busy_since
        producer = self._producer
        is_storing = producer and producer.is_behind and not producer.is_collecting
        if blocked > _BLOCKING_SECONDS and producer and is_storing:
            # A request needs several turns of the loop, and each would take as long as a token.
            await asyncio.wait([producer.progress()], timeout=blocked)
        else:
            await asyncio.sleep(0)

    async def _open(self, producer: AnswerProducer) -> None:
        producer.add(OPENING)
        try:
            await producer.flush()
            if producer.error:
                raise producer.error
        except BaseException:
            producer.release()
            raise

    def _abort(self, ending: Ending, error: AnswerError | None = None) -> None:
        self.error = self.error or error
        self.stopped = self.stopped or ending in ("stopped", "replaced")
        if not self._ending:
            self.is_aborted = True
            self._end(ending)
            self._context.copy().run(self._on_abort)

    def _end(self, reason: Reason, cause: BaseException | None = None) -> asyncio.Task[None]:
        if not self._ending:
            self._cause = cause
            if self.lead:
                self.lead.end()
            self._ending = self._context.run(
                spawn, self._conclude(reason), self.stream.options.report
            )
            self._ending.add_done_callback(self._release)
        return self._ending

    async def _conclude(self, reason: Reason) -> None:
        producer = self._producer
        if producer:
            self._settle_rest(producer, reason)
            await (producer.flush() if self._hook_seconds else producer.close(self._last(reason)))
            reason = await self._true_reason(producer, reason)
        reported = self._reported if reason == "done" else None
        self.reason = "failed" if reported else reason
        was_open = producer and producer.state == "open"
        await self._run_hook(self.reason, self._cause or self.error or reported)
        if not producer:
            return
        await producer.close(self._last(reason))
        if was_open and producer.state == "overtaken":
            # It is too late to change the reason, but an interruption must be reported.
            producer.release()
            await self._true_reason(producer, reason)
        elif producer.state == "fenced":
            await producer.incarnation.close(self._last(reason))
        elif producer.state == "failed":
            # A restore during the hook may have removed events. The cause is in `error` already.
            with suppress(AnswerError):
                await producer.incarnation.close(
                    self._last("failed" if reason == "done" else reason)
                )

    def _settle_rest(self, producer: AnswerProducer, reason: Reason) -> None:
        if reason == "done":
            try:
                self._add(producer, self._splitter.finish())
            except AnswerError as error:
                producer.fail(error)
        elif self.is_aborted and not self._has_blocks and self._splitter.rest.strip():
            advice = "End each event with a blank line, or use the type text/plain"
            message = (
                f"{self.stream.url}: {len(self._splitter.rest)} bytes are no event, "
                f"and were not kept. {advice}"
            )
            self.stream.options.report(AnswerError("not_event_stream", message))

    async def _true_reason(self, producer: AnswerProducer, reason: Reason) -> Reason:
        if producer.state == "failed":
            return "interrupted" if reason == "interrupted" else "failed"
        if producer.state not in ("overtaken", "fenced"):
            return reason
        if not self._hook_seconds:
            producer.release()
        try:
            ending = await ending_after(producer.incarnation, producer.feed.own_tail) or "stopped"
        except AnswerError as error:
            self.stream.options.report(error)
            return "stopped"
        if ending == "interrupted":
            message = (
                f"{self.stream.url}: a reader has ended the answer, "
                "because no heartbeat came within dead_after"
            )
            self.stream.options.report(AnswerError("unavailable", message))
        return ending

    def _last(self, reason: Reason) -> bytes:
        return b"" if reason == "done" else last_event(reason, self._format)

    def _release(self, _: object) -> None:
        self._untrack()
        self.finished.set_result(None)
        if self._producer:
            self._producer.release()
