"""Keeps the end of a program from hiding messages that were not stored."""

from __future__ import annotations

import os
import time
from weakref import ref

from ..._client.exit import EXIT_SECONDS, at_exit
from .sender import Sender

_POLL_SECONDS = 0.02

_senders: set[ref[Sender]] = set()
"""The background loop refers to those that have work, or an error to report."""


def watch(sender: Sender) -> None:
    _senders.add(ref(sender, _senders.discard))
    at_exit(_finish, again_after_threads=True)


def _living() -> list[Sender]:
    return [sender for each in _senders.copy() if (sender := each())]


def _finish() -> None:
    # Other threads may still add messages, which the second call waits for.
    goals = {sender: sender.added for sender in _living()}
    deadline = time.monotonic() + EXIT_SECONDS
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
