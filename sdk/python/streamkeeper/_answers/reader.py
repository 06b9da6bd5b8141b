"""Reads an answer from its start or after an event, through restarts of the server, to a clear
end.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import replace
from functools import lru_cache, partial

from .._client.tasks import Change, spawn
from .errors import AnswerError, IncompleteAnswer
from .events import CONTENT_TYPE, MESSAGES, Ending, Splitter, is_event, last_event
from .framing import BODY_BEGINS, BODY_ENDS, Rendering
from .lead import Deliver as Deliver
from .lead import Lead
from .options import Options, require
from .position import HEADER, CatchUp, Diverged, Position, checksum
from .recorder import Recorder
from .store.follow import Follower
from .store.stream import Incarnation, Page, Stream
from .stored import Stored, why_gone
from .values import as_bytes
from .watch import outlast_client

LIVE_HEADERS = {"cache-control": "no-cache, no-transform", "x-accel-buffering": "no"}
"""Response headers that keep proxies from buffering or compressing events."""

EMPTY_HEADERS = {"cache-control": "no-store"}
"""The headers of a 204, which says that there is nothing to serve at the moment."""

_LINGER_SECONDS = 0.1
"""Time for the last bytes to reach the client. Browsers drop what they hold when a body breaks."""


class Reader:
    """One client's position in an answer. It holds one page at a time."""

    def __init__(
        self,
        incarnation: Incarnation,
        first: Page,
        exact_type: str | None = None,
        *,
        ahead: int | None = None,
    ) -> None:
        """`ahead` is the number of events that a client has of an answer with `run_ahead`."""
        self._incarnation = incarnation
        self._options = options = incarnation.stream.options
        note = Stored(incarnation.stream, first).note
        self.status = 200
        self.position: str | None = None
        """The value of the header that names the answer, and the place where the body begins."""
        if (options.run_ahead or options.is_resumable) and incarnation.id and not ahead:
            self.position = str(Position(incarnation.id))
        self._lead: Lead | None = None
        self._catch_up: CatchUp | None = None
        self._reconnects = options.is_resumable or bool(ahead)
        """Whether the client comes back by itself, and the writer may be in another process."""
        # The header of a continuation and its body must agree on the application's last event.
        own = lru_cache(partial(_own_last_event, options)) if options.last_event else None
        self._new_rendering = partial(
            Rendering,
            options.format,
            incarnation.id,
            options.exact,
            options.keep_alive,
            ahead=(ahead or 0) if note.get("ahead") else ahead,
            own_last_event=own,
        )
        self.rendering = self._new_rendering()
        if exact_type:
            self.rendering.expect(exact_type)
        self._page = first
        hook = note.get("hook")
        self._hook_seconds = hook if isinstance(hook, (int, float)) else options.end_timeout
        self._pieces = self.rendering.feed(first.data)
        self._idle_since: float | None = None
        self._beat: asyncio.Future[None] | None = None

    @classmethod
    async def beside(cls, recorder: Recorder) -> Reader:
        """The reader for the request that has started the answer."""
        if not recorder.incarnation:
            await recorder.close()
        if incarnation := recorder.incarnation:
            ahead = 0 if recorder.stream.options.run_ahead else None
            start = Page(b"", incarnation.offset)
            reader = cls(incarnation, start, recorder.exact_type, ahead=ahead)
            reader._lead = recorder.lead
            reader._reconnects = False
            return reader
        reason = recorder.reason
        ending = "failed" if reason is None or reason == "done" else reason
        return cls.ended(recorder.stream, ending, recorder.exact_type)

    @staticmethod
    def ended(stream: Stream, ending: Ending, exact_type: str | None = None) -> Reader:
        """The reader of an answer that has ended before it had a stream."""
        reader = Reader(
            Incarnation(stream, None, "", CONTENT_TYPE), Page(b"", "", closed=True), exact_type
        )
        reader._pieces = [reader.rendering.end(ending)]
        return reader

    @staticmethod
    def gone(stream: Stream, ending: Ending) -> Reader:
        """The response for a browser whose answer no longer exists."""
        reader = Reader(Incarnation(stream, None, "", CONTENT_TYPE), Page(b"", "", closed=True))
        reader.status = 410
        reader.position = ending
        # Otherwise a body that has ended normally may have been whole, or have had its last event.
        if ending == "replaced" and not stream.options.last_event:
            reader._pieces = [MESSAGES[ending].encode()]
        return reader

    async def continue_at(self, target: Position, stored: Stored) -> None:
        """Skips what a browser has."""
        self._catch_up = CatchUp(target, self.rendering.kind)
        has_ended = await stored.has_ended()
        end = await self._describe_end(stored, target) if has_ended else " open"
        self.position = f"{target} {end}"

    async def _describe_end(self, stored: Stored, client: Position) -> str:
        """The last two fields of the header, for an answer that has ended.

        They are the code if the body breaks on purpose, and the sum at which the client has all
        that it can receive. With them, the client distinguishes the end of the body from one that a
        proxy or the network has caused.
        """
        rendering = self._new_rendering()
        catch_up = CatchUp(client, self.rendering.kind)
        splitter = Splitter()
        text_sum = 0
        total = 0
        has_other_text = False
        async for page in stored.pages():
            for block in splitter.feed(page.data):
                text = b"".join(rendering.feed(block))
                try:
                    catch_up.feed(text)
                except Diverged:
                    has_other_text = True
                total += checksum(text, rendering.kind)
                if not rendering.ending:
                    text_sum = total
        has_other_text = has_other_text or catch_up.is_client_ahead
        if has_other_text and not rendering.ending:
            rendering.end_unstored()
        if rendering.ending and rendering.may_be_text:
            return f"{rendering.ending} {text_sum}"
        # That text may be the application's last event, which can differ each time.
        may_have_end = has_other_text and rendering.is_exact and rendering.has_own_end
        return f" {client.checksum if may_have_end else total}"

    @property
    def headers(self) -> dict[str, str]:
        """The headers of a response with this answer."""
        content_type = self.rendering.content_type
        charset = (
            ""
            if self.rendering.kind == "lines" or "charset" in content_type.lower()
            else "; charset=utf-8"
        )
        headers = {"content-type": content_type + charset, **self.live_headers}
        if self.rendering.kind == "events" and self.rendering.format in (
            None,
            "ai-sdk",
            "ai-sdk-tools",
        ):
            headers["x-vercel-ai-ui-message-stream"] = "v1"
        return headers

    @property
    def live_headers(self) -> dict[str, str]:
        """The headers that keep proxies and browsers from holding this answer back, and the one
        with its position.
        """
        headers = {**LIVE_HEADERS, HEADER: self.position} if self.position else LIVE_HEADERS
        if self.rendering.kind == "events":
            return headers
        # Browsers buffer plain text to guess its type.
        return {**headers, "x-content-type-options": "nosniff"}

    @property
    def is_at_end(self) -> bool:
        """Whether no event follows."""
        return self._page.closed and not any(map(is_event, self._pieces))

    async def skip_through(self, is_wanted: Callable[[bytes], bool]) -> bool:
        """Moves behind a stored event. Returns whether there is one."""
        self.position = None
        self._reconnects = True
        is_found = False
        while True:
            if not is_found:
                index = next(
                    (index for index, piece in enumerate(self._pieces) if is_wanted(piece)), None
                )
                is_found = index is not None
                self._pieces = [] if index is None else self._pieces[index + 1 :]
            if self._page.up_to_date or any(map(is_event, self._pieces)):
                return is_found
            page = await self._incarnation.stream.read(
                self._page.offset, self._options.start_timeout
            )
            if page is None:
                return False
            self._pieces = self.rendering.feed(page.data)
            self._page = page

    async def run(self, deliver: Deliver) -> None:
        """Delivers the rest. Incomplete events end with a last event, other types with
        `IncompleteAnswer`.
        """

        async def send(data: bytes) -> None:
            if data:
                self._idle_since = None
                if self._beat:
                    await self._beat
                await deliver(data)
                self._idle_since = time.monotonic()

        self._idle_since = time.monotonic()
        keeper = spawn(self._keep_alive(deliver), None)
        try:
            last = self._marked(await self._send_events(send))
            await send(last + self._body_mark(BODY_ENDS))
        finally:
            keeper.cancel()
        if self.rendering.ending and self.rendering.may_be_text:
            await asyncio.sleep(_LINGER_SECONDS)
            raise IncompleteAnswer(self.rendering.ending)

    def body(self) -> AsyncGenerator[bytes, None]:
        """The same as an iterator."""
        return pull(self.run)

    @property
    def _is_continuable(self) -> bool:
        return bool(self._options.is_resumable and self.position and self.status == 200)

    def _marked(self, last: bytes) -> bytes:
        return self.rendering.mark_unstored(last) if self._is_continuable else last

    def _body_mark(self, mark: bytes) -> bytes:
        return mark if self._is_continuable and not self.rendering.is_exact else b""

    async def _send_events(self, send: Deliver) -> bytes:
        """Sends what is stored. Returns the last event, if the stream does not provide it."""
        catch_up = self._catch_up

        def unseen(pieces: list[bytes]) -> bytes:
            if self.rendering.has_ended and pieces:
                # The text before it may never be stored, or the application's event may differ the
                # next time. A continuation would then end with another error.
                pieces[-1] = self._marked(pieces[-1])
            return catch_up.feed(b"".join(pieces)) if catch_up else b"".join(pieces)

        def show(data: bytes) -> Awaitable[None]:
            return send(unseen(self.rendering.feed(data)))

        try:
            # Some servers send the headers only with the first data. The browser drops this byte.
            padding = b"\n" if catch_up else b""
            await send(padding + self._body_mark(BODY_BEGINS))
            await send(unseen(self._pieces))
            self._pieces = []
            self._page = self._page._replace(data=b"")
            lead = self._lead
            if lead:
                ending = await lead.run(self._follow, show)
            elif self._reconnects and not self._page.closed:
                ending = await outlast_client(self._incarnation, self._follow, show)
            else:
                ending = await self._follow(show)
            if ending:
                return self.rendering.end(ending)
            if any(part and part.is_client_ahead for part in (self.rendering, catch_up, lead)):
                raise Diverged
        except AnswerError as error:
            self._options.report(error)
            return self.rendering.end("unavailable")
        except Diverged:
            last = self.rendering.end_unstored()
            # A browser reconnects after a break, and would receive the last line each time.
            return b"" if catch_up and self.rendering.may_be_text else last
        return b""

    async def _follow(self, on_data: Deliver) -> Ending | None:
        """Returns at the end of the stream, or with the reason why there will be none."""
        follower = Follower(self._incarnation, self._page, on_data)
        while (outcome := await follower.run(self._options.dead_after)) == "silent":
            # A writer that was asked to end cannot send heartbeats during its hook.
            if (
                self.rendering.is_ending
                and (outcome := await follower.run(self._hook_seconds)) != "silent"
            ):
                break
            incarnation = replace(self._incarnation, id=follower.incarnation)
            try:
                await incarnation.close(
                    last_event("interrupted", self.rendering.format), tail=follower.page.offset
                )
            except AnswerError as error:
                if error.code != "unavailable":
                    return "interrupted"
        if outcome == "gone":
            return await why_gone(self._incarnation)
        return "failed" if outcome == "failed" else None

    async def _keep_alive(self, deliver: Deliver) -> None:
        """Stands in for the writer's heartbeats while the server is away. `run` raises the error of
        a delivery.
        """
        limit = 1.5 * self._options.heartbeat
        while True:
            idle = time.monotonic() - self._idle_since if self._idle_since else 0
            if idle >= limit and (heartbeat := self.rendering.heartbeat):
                self._beat = asyncio.ensure_future(deliver(heartbeat))
                await self._beat
                self._beat = None
            await asyncio.sleep(limit - idle if idle < limit else self._options.heartbeat)


def _own_last_event(options: Options, ending: Ending) -> bytes:
    """The application's last event. A failure gives no text."""
    try:
        text = options.last_event and options.last_event(ending, MESSAGES[ending])
        require(text is None or isinstance(text, str), "last_event must return a string, or None")
        return as_bytes(text or "")
    except Exception as error:
        options.report(error)
        return b""


async def pull(run: Callable[[Deliver], Awaitable[None]]) -> AsyncGenerator[bytes, None]:
    """Iterates over what a function delivers. The function runs in a task, at most one piece
    ahead.
    """
    ready: list[bytes] = []
    change = Change()

    async def deliver(data: bytes) -> None:
        while ready:
            await change.wait()
        ready.append(data)
        change.notify()

    async def work() -> None:
        await run(deliver)

    task = spawn(work(), None)
    task.add_done_callback(lambda _: change.notify())
    try:
        while ready or not task.done():
            if ready:
                change.notify()
                yield ready.pop()
            else:
                await change.wait()
        task.result()
    finally:
        task.cancel()
