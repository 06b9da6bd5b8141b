"""The calls of `flush` that wait without a task in the background loop.

Such a task would add half to the processor time of one awaited message.
"""

from __future__ import annotations

from collections.abc import Callable

Wake = Callable[[], object]


class Flushes:
    """Each waits for a position in the writer's queue. It needs no lock, which an exception from a
    signal handler could leave held.
    """

    def __init__(self) -> None:
        self._goals: dict[Wake, int] = {}
        self._reached = 0.0

    def __bool__(self) -> bool:
        return bool(self._goals)

    def add(self, goal: int, wake: Wake) -> None:
        """Calls the function once, when the position is reached. It runs in any thread."""
        # In this order, either `reach` sees the goal, or the test sees the position.
        self._goals[wake] = goal
        if goal <= self._reached:
            self.end(wake)

    def end(self, wake: Wake) -> None:
        """Calls the function now, unless that has happened. It runs in any thread."""
        if self._goals.pop(wake, None) is not None:
            wake()

    def reach(self, position: float) -> None:
        self._reached = position
        for wake, goal in self._goals.copy().items():
            if goal <= position:
                self.end(wake)
