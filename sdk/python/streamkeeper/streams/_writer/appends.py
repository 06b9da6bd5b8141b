"""What a worker's handler has appended with any writer. Its batch waits for those messages."""

from __future__ import annotations

import threading
from contextvars import ContextVar

from ..._client.loop import background, run_in
from .sender import Sender

current_appends: ContextVar[Appends | None] = ContextVar("streamkeeper_appends", default=None)

_UNFINISHED = "the handler has returned before its `append` had stored the message: await it"


class Appends:
    """Those of one handler, and of the threads and tasks that inherit its context."""

    def __init__(self) -> None:
        self._positions: dict[tuple[Sender, int], float] = {}
        """By thread, so that an earlier position never replaces a later one."""
        self._has_ended = False
        self.calls: set[object] = set()
        """The coroutines of the function `append` that have not finished."""

    def note(self, sender: Sender, position: float) -> None:
        # A task that the handler has started may outlive it, and must not keep its writers alive.
        if not self._has_ended:
            self._positions[sender, threading.get_ident()] = position

    def check_calls(self) -> None:
        if self.calls:
            raise RuntimeError(_UNFINISHED)

    def end(self) -> list[tuple[Sender, float]]:
        """Returns the positions that are not stored yet."""
        self._has_ended = True
        if not self._positions:
            return []
        positions = self._positions.copy()
        self._positions.clear()
        return [(sender, at) for (sender, _), at in positions.items() if not sender.has_stored(at)]


async def until_stored(positions: list[tuple[Sender, float]]) -> None:
    """Raises the error of a writer that fails before its position."""
    for sender, position in positions:
        await run_in(background(), sender.reach(position))
        sender.check_stored(position)
