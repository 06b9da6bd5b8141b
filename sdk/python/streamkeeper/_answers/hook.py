"""The application's function that runs at the end of an answer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Protocol, TypeVar

from .._client.tasks import spawn
from .application import call_hook, release_request_soon
from .errors import AnswerError
from .events import Reason
from .names import Name
from .options import Options
from .sync.loop import call_in

T = TypeVar("T")


class _Answer(Protocol):
    async def text(self) -> str: ...

    async def save(self, messages: Sequence[object]) -> None: ...


class End:
    """The argument of `on_end`. All events are stored, and no reader has seen the end yet."""

    name: Name
    reason: Reason
    """`done`, or the code of the last event."""
    error: BaseException | None
    """The cause of a failure."""

    def __init__(
        self, name: Name, reason: Reason, error: BaseException | None, answer: _Answer
    ) -> None:
        self.name = name
        self.reason = reason
        self.error = error
        self._answer = answer
        self._loop = asyncio.get_running_loop()

    async def text(self) -> str:
        """Reads the stored answer, without ids and heartbeats."""
        return await self._answer.text()

    async def save(self, messages: Sequence[object]) -> None:
        """Makes these JSON values the history that `load` returns. Does nothing once the answer is
        replaced.
        """
        await self._answer.save(messages)

    def sync_text(self) -> str:
        """`text` for a hook that is not `async`."""
        return self._call(self.text())

    def sync_save(self, messages: Sequence[object]) -> None:
        """`save` for a hook that is not `async`."""
        self._call(self.save(messages))

    def _call(self, work: Coroutine[Any, Any, T]) -> T:
        return call_in(self._loop, work)


OnEnd = Callable[[End], object]


async def run_hook(hook: OnEnd, end: End, options: Options) -> None:
    """Waits at most `end_timeout` for the hook, and reports its failure. A late one is not
    cancelled: it may save.
    """
    release_request_soon()
    _, late = await asyncio.wait(
        [spawn(call_hook(hook, end), options.report)], timeout=options.end_timeout
    )
    if late:
        message = (
            f"on_end of {end.name!r:.200} takes longer than end_timeout ({options.end_timeout} s)"
        )
        options.report(
            AnswerError("unavailable", f"{message}. The answer ends without waiting for it")
        )
