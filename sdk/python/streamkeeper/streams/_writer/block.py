"""The end of a writer's `with` block: how long it waits, and what it raises."""

from __future__ import annotations

import time

from ..._client.exit import EXIT_SECONDS
from .sender import Sender

_GIVEN_UP = "the server has not answered before the end of an interrupted `with` block"

_LEAST_SECONDS = 1.0
"""For an outer block whose time the inner ones have used up. Its server may be healthy."""


class BlockEnd:
    """Ends the writer. Wait until its sender is settled, and then call `conclude`."""

    def __init__(
        self, sender: Sender, error: BaseException | None, closes: bool, has_timed_out: bool
    ) -> None:
        self._sender = sender
        self._error = error
        self._interruption: BaseException | None = None
        self.is_limited = False
        is_first = sender.end(closes=closes and error is None)
        is_stop = error is not None and not isinstance(error, Exception)
        if is_stop or (has_timed_out and (_is_timeout(error) or not is_first)):
            self._limit(EXIT_SECONDS)

    def interrupt(self, interruption: BaseException) -> None:
        """Takes an exception that has ended the wait. After a second Ctrl-C, no time is left."""
        is_impatient = self.is_limited and isinstance(interruption, KeyboardInterrupt)
        self._error = self._interruption = interruption
        self._limit(0 if is_impatient else EXIT_SECONDS)

    def conclude(self) -> None:
        """A loss is only logged where an error would hide the block's exception."""
        sender = self._sender
        error = self._error
        if sender.is_aborted:
            pass
        elif error is None:
            sender.check()
        else:
            sender.report_loss()
            if isinstance(error, SystemExit) and error.code in (None, 0):
                sender.check_stored(sender.position)
        if self._interruption is not None:
            raise self._interruption

    def _limit(self, seconds: float) -> None:
        self.is_limited = True
        if self._sender.is_settled:
            return
        if self._error is not None:
            # All blocks that one exception leaves share its limit.
            now = time.monotonic()
            deadline = vars(self._error).setdefault("_streamkeeper_deadline", now + seconds)
            seconds = max(deadline - now, min(seconds, _LEAST_SECONDS))
        self._sender.give_up_after(seconds, _GIVEN_UP)


def _is_timeout(error: BaseException | None) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return error.subgroup(TimeoutError) is not None
    return isinstance(error, TimeoutError)
