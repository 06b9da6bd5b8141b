"""Makes the orderly end of a program store the queued messages, or else exit with 1."""

from __future__ import annotations

import asyncio
import os
import time
from contextlib import suppress
from weakref import ref

from ..._client.exit import (
    EXIT_SECONDS,
    after_exit_handlers,
    at_exit,
    fail_exit,
    is_multiprocessing_child,
)
from ..._client.loop import call
from ..._client.sigterm import SIGTERM_SECONDS, before_sigterm
from ..._client.threads import finish_serial_calls
from .sender import Sender, raised_losses

_LEAST_SECONDS = 2.0
"""The time for the messages of exit handlers, if an outage has used up `EXIT_SECONDS`."""

_senders: set[ref[Sender]] = set()
"""The background loop refers to those that have work, or an error to report."""

_waited = 0.0
"""The part of `EXIT_SECONDS` that has passed when the main thread ended."""


def watch(sender: Sender) -> None:
    _senders.add(ref(sender, _senders.discard))
    if sender.is_fenced:
        return
    at_exit(_after_main_thread)
    after_exit_handlers(_after_program, raised_losses)
    # Nobody sees the status of a child that its pool ends. Any other process has crashed.
    if is_multiprocessing_child():
        before_sigterm(_before_termination)


def _living() -> list[Sender]:
    return [sender for each in _senders.copy() if (sender := each())]


def _after_main_thread() -> None:
    """Exit handlers may remove what the writers need, such as the source of their credentials."""
    global _waited
    began = time.monotonic()
    # After Ctrl-C, the user wants no second wait.
    _waited = EXIT_SECONDS
    # An exception would also skip the wait for the program's threads.
    with suppress(KeyboardInterrupt):
        call(_store(EXIT_SECONDS))
        _waited = time.monotonic() - began
    finish_serial_calls()


def _after_program() -> None:
    # A logging handler may still append the records of the background loop.
    is_stored = False
    try:
        finish_serial_calls()
        is_stored = call(_store(max(EXIT_SECONDS - _waited, _LEAST_SECONDS)))
    finally:
        if not is_stored and any(sender.has_unknown_loss for sender in _living()):
            fail_exit()
    finish_serial_calls()


def _before_termination() -> None:
    for sender in _living():
        sender.block_appends()
    call(_store(SIGTERM_SECONDS))
    finish_serial_calls()


async def _store(seconds: float) -> bool:
    """Waits for the messages that are queued now, and logs those that remain. Returns whether the
    application knows the fate of all. Daemon threads may add more until the process ends.
    """
    goals = {sender: sender.added for sender in _living() if not sender.is_fenced}
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                for sender, added in goals.items():
                    await sender.finish(added)
    finally:
        for sender, added in goals.items():
            sender.report_loss(added)
    return not any(each.has_unknown_loss and each.stored < added for each, added in goals.items())


def _disown() -> None:
    for sender in _living():
        sender.disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown)
