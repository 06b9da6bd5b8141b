"""A running answer, and the writer for jobs outside a request."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import TracebackType
from typing import Any

from .events import CONTENT_TYPE
from .framing import kind_of
from .history import Change
from .interrupt import Interrupt
from .keep import KeptAnswer, Question
from .values import as_bytes, encode


class Run:
    """An answer that this process writes."""

    def __init__(self, kept: KeptAnswer) -> None:
        self._kept = kept

    @property
    def stopped(self) -> bool:
        """Whether another client has stopped, replaced or deleted the answer."""
        return self._kept.stopped

    async def save(self, messages: Sequence[object]) -> None:
        """Makes these JSON values the history that `load` returns. Does nothing once the answer is
        replaced. Refuses `NaN`.
        """
        await self._kept.save(messages)

    async def update(self, change: Change) -> list[Any] | None:
        """Replaces the history with `change(stored)`, and returns that. If another request writes
        first, `change` is called again, so neither write is lost. `save` would overwrite the other
        request's write.

        Stores nothing and returns `None` if `change` does, or once the answer is replaced.
        """
        return await self._kept.update(change)


class Writer(Run):
    """Writes an answer inside `async with`.

    A stop cancels the block, even while it waits for a model, and the code after the block
    continues. An exception ends the answer with an error event. If the answer cannot be stored, or
    `shutdown` interrupts it, the block raises `AnswerError`.
    """

    def __init__(self, question: Question, content_type: str = CONTENT_TYPE) -> None:
        self._question = question
        self._content_type = content_type
        self._block = Interrupt()

    async def __aenter__(self) -> Writer:
        super().__init__(KeptAnswer(self._question, self._block.fire))
        await self._kept.take(self._content_type)
        self._block.__enter__()
        if self._kept.is_aborted:
            asyncio.get_running_loop().call_soon(self._block.fire)
        return self

    async def write(self, text: str | bytes) -> None:
        """Adds a piece of an event stream, such as `"data: Hello\\n\\n"`. Waits while 1 MiB is not
        yet stored.
        """
        await self._kept.write(as_bytes(text))

    async def send(self, data: object) -> None:
        """Adds an event, or a line of NDJSON, with this value as JSON. `NaN` becomes `null`."""
        await self.write(as_event(data, self._content_type))

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool:
        is_aborted = self._block.__exit__(kind, error, trace)
        await finish(self._kept, None if is_aborted else error)
        return is_aborted


async def finish(kept: KeptAnswer, error: BaseException | None) -> None:
    """Ends an answer after its block has ended, with this exception or normally."""
    try:
        if error is None or isinstance(error, Exception):
            await kept.close("failed" if error else None, error)
    finally:
        await kept.interrupt()
    if kept.error and error is None:
        raise kept.error


def as_event(data: object, content_type: str) -> bytes:
    """A value as an event, or as a line."""
    return (b"data: %b\n\n" if kind_of(content_type) == "events" else b"%b\n") % encode(data)
