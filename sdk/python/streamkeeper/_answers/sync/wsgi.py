"""Keeps and serves answers under WSGI, where a response ends with its client. So a thread reads the
source.
"""

from __future__ import annotations

import threading
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator

from ..._client.tasks import spawn
from ..application import start_thread
from ..errors import AnswerError
from ..reader import Reader
from ..resume import reader_of
from ..values import as_bytes
from .loop import background, call
from .writer import Aborted, SyncRun

Pieces = Iterable[str | bytes]
Source = Pieces | Callable[[SyncRun], Pieces]

_RESPONSE_SECONDS = 2.0
"""Time after which a source is read even if its response is never sent."""


class Keeper(SyncRun):
    """The run of `sync_keep`."""

    def start(self, source: Source, content_type: str) -> Reader | None:
        """Starts the answer, or joins one. Returns the reader for the client."""
        question = self._question
        kept = call(self._prepare())
        self._is_responding = threading.Event()
        pieces = () if callable(source) else source
        try:
            if joined := call(kept.ask()):
                _close(pieces)
                return call(reader_of(joined, question.last_event_id))
            self._serve_hook()
            pieces = self._ask_model(source)
            call(kept.accept(content_type))
            start_thread(lambda: self._record(pieces))
        except BaseException:
            call(kept.withdraw())
            _close(pieces)
            raise
        return call(Reader.beside(kept))

    def body(self, reader: Reader) -> Iterator[bytes]:
        """The body for the first client."""
        self._is_responding.set()
        yield from response_body(reader)

    def _ask_model(self, source: Source) -> Pieces:
        try:
            pieces = source(self) if callable(source) else source
        except Aborted:
            return ()
        if not isinstance(pieces, Iterable):
            raise AnswerError(
                "invalid_option",
                f"sync_keep needs an iterable of str or bytes, not {type(pieces).__name__}",
            )
        return [pieces] if isinstance(pieces, (str, bytes)) else pieces

    def _record(self, pieces: Pieces) -> None:
        # Flask's `stream_with_context` cannot enter the request's context before the view has left
        # it.
        self._is_responding.wait(_RESPONSE_SECONDS)
        cause = None
        try:
            try:
                self.sleep(0)
                for piece in pieces:
                    call(self._kept.write(as_bytes(piece), may_block=False))
                    self.sleep(0)
            finally:
                _close(pieces)
        except BaseException as error:
            cause = error
        call(self._end(cause))

    async def _end(self, cause: BaseException | None) -> None:
        kept = self._kept
        if isinstance(cause, Exception):
            kept.stream.options.report(cause)
            await kept.close("failed", cause)
        else:
            await (kept.close("interrupted") if cause else kept.close_body())
        if kept.error:
            kept.stream.options.report(kept.error)


def response_body(reader: Reader) -> Iterator[bytes]:
    """A WSGI server sends the headers with the first piece, so that is an empty one."""
    yield b""
    yield from iterate(reader)


def iterate(reader: Reader) -> Iterator[bytes]:
    """The rest of an answer. Closing it ends only this reader."""
    body = reader.body()
    try:
        while (piece := call(_next(body))) is not None:
            yield piece
    except GeneratorExit:
        # This may run in a garbage collection, in any thread, so it does not wait.
        background().call_soon_threadsafe(lambda: spawn(body.aclose()))
        raise


async def _next(body: AsyncGenerator[bytes, None]) -> bytes | None:
    return await anext(body, None)


def _close(pieces: Pieces) -> None:
    getattr(pieces, "close", lambda: None)()
