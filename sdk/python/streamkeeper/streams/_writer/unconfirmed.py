"""Keeps the end of a program from hiding messages that were not stored."""

from __future__ import annotations

import atexit
import os
import threading
import time
from contextlib import suppress
from weakref import ref

from .sender import Sender

_EXIT_SECONDS = 25.0
"""Below the 30 s after which Kubernetes and gunicorn kill a process."""
_POLL_SECONDS = 0.02

_senders: set[ref[Sender]] = set()
"""The background loop refers to those that have work, or an error to report."""

_registered: set[int] = set()
"""The processes that call `_finish` at their exit."""


def watch(sender: Sender) -> None:
    _senders.add(ref(sender, _senders.discard))
    if os.getpid() in _registered:
        return
    _registered.add(os.getpid())
    # The first handler runs when the main thread ends, also in a child of `multiprocessing`. The
    # second runs after the other threads.
    with suppress(AttributeError, RuntimeError):
        threading._register_atexit(_finish)  # type: ignore[attr-defined]
    atexit.register(_finish)


def _living() -> list[Sender]:
    return [sender for each in _senders.copy() if (sender := each())]


def _finish() -> None:
    # Other threads may still add messages, which the second call waits for.
    goals = {sender: sender.added for sender in _living()}
    deadline = time.monotonic() + _EXIT_SECONDS
    try:
        for sender, added in goals.items():
            while sender.may_store(added) and time.monotonic() < deadline:
                time.sleep(_POLL_SECONDS)
    finally:
        for sender, added in goals.items():
            sender.report_loss(added)


def _disown() -> None:
    for sender in _living():
        sender.disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown)
