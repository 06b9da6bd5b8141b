"""What becomes of queued messages when the program ends or forks.

Few messages are concerned: outside a block, only those whose `append` has stopped waiting.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from weakref import ref

from ..._client.exit import EXIT_SECONDS, is_exit_handler
from ..._client.loop import call
from .sender import Sender

CUT_OFF = "the server has not answered before the program ends"

_RESERVE_SECONDS = 1.0
"""The part of `EXIT_SECONDS` that is left for later handlers, whose server may be healthy."""

_senders: set[ref[Sender]] = set()
"""The background loop refers to those that have work, or an error to report."""

_is_registered = False

_has_drained = False
"""Whether our handler has run, so that nothing will wait for a queue."""

_waited = 0.0
"""The part of `EXIT_SECONDS` that is used up."""


def watch(sender: Sender) -> None:
    global _is_registered
    _senders.add(ref(sender, _senders.discard))
    if not (_is_registered or sender.is_fenced):
        _is_registered = True
        atexit.register(_store_queues)


def is_exiting() -> bool:
    """Whether the caller must wait for its messages itself, within `exit_limit`."""
    return _has_drained or is_exit_handler()


@asynccontextmanager
async def exit_limit(reserve: float = 0) -> AsyncIterator[None]:
    """Limits a wait of the exit. All that fail share `EXIT_SECONDS`, and they may overlap."""
    global _waited
    origin = time.monotonic() - _waited
    try:
        async with asyncio.timeout(EXIT_SECONDS - reserve - _waited):
            yield
    except BaseException:
        _waited = max(_waited, time.monotonic() - origin)
        raise


def _living() -> list[Sender]:
    return [sender for each in _senders.copy() if (sender := each())]


def _store_queues() -> None:
    global _has_drained, _waited
    _has_drained = True
    senders = [sender for sender in _living() if not sender.is_fenced]
    # Daemon threads may add messages until the process ends.
    goals = {sender: sender.position for sender in senders if not sender.is_settled}
    if goals:
        try:
            call(_drain(goals))
        except KeyboardInterrupt:
            _waited = EXIT_SECONDS - _RESERVE_SECONDS
            call(_drain(goals))
    for sender in senders:
        sender.report_loss()


async def _drain(goals: dict[Sender, int]) -> None:
    try:
        async with exit_limit(_RESERVE_SECONDS):
            for sender, position in goals.items():
                await sender.drain(position)
    except TimeoutError:
        for sender in goals:
            sender.give_up(CUT_OFF)


def _disown() -> None:
    """`multiprocessing` clears the exit handlers of its child."""
    global _is_registered, _has_drained, _waited
    _is_registered = _has_drained = False
    _waited = 0.0
    for sender in _living():
        sender.disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown)
