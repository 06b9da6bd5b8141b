"""Makes the orderly end of a program store the queued messages, or else exit with 1."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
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
from .._errors import StreamError
from .sender import Sender, raised_losses

CUT_OFF = "the writer's server has not answered before the program ends"
"""The message of the `TimeoutError` that ends a wait of an exit handler."""

_RESERVE_SECONDS = 1.0
"""All failed waits of the exit share `EXIT_SECONDS`: the one after the main thread, those of exit
handlers, and the last one. Each kind leaves this much for each later one, which may wait for a
healthy server.
"""

_senders: set[ref[Sender]] = set()
"""The background loop refers to those that have work, or an error to report."""

_waited = 0.0
"""The part of `EXIT_SECONDS` that is used up."""


def watch(sender: Sender) -> None:
    _senders.add(ref(sender, _senders.discard))
    if sender.is_fenced:
        return
    at_exit(_after_main_thread)
    after_exit_handlers(_after_program, _reports_loss)
    # Nobody sees the status of a child that its pool ends. Any other process has crashed.
    if is_multiprocessing_child():
        before_sigterm(_before_termination)


def _reports_loss(error: object) -> bool:
    if type(error) is TimeoutError:
        return error.args == (CUT_OFF,)
    return isinstance(error, StreamError) and error in raised_losses


def _living() -> list[Sender]:
    return [sender for each in _senders.copy() if (sender := each())]


@asynccontextmanager
async def exit_limit(reserves: int = 1) -> AsyncIterator[None]:
    """Limits a wait of the exit, by default that of an exit handler. Such waits may overlap."""
    global _waited
    origin = time.monotonic() - _waited
    end = EXIT_SECONDS - reserves * _RESERVE_SECONDS
    try:
        async with asyncio.timeout(end - _waited):
            yield
    except BaseException:
        _waited = max(_waited, min(time.monotonic() - origin, end))
        raise


def _after_main_thread() -> None:
    """Exit handlers may remove what the writers need, such as the source of their credentials."""
    global _waited
    try:
        call(_store(exit_limit(reserves=2)))
    except KeyboardInterrupt:
        # The user wants no second wait. An exception would skip the wait for the program's threads.
        _waited = EXIT_SECONDS - 2 * _RESERVE_SECONDS
    finish_serial_calls()


def _after_program() -> None:
    # A logging handler may still append the records of the background loop.
    is_stored = False
    try:
        finish_serial_calls()
        is_stored = call(_store(exit_limit(reserves=0), is_last=True))
    finally:
        if not is_stored and any(sender.has_unknown_loss for sender in _living()):
            fail_exit()
    finish_serial_calls()


def _before_termination() -> None:
    async def store() -> None:
        await _store(asyncio.timeout(SIGTERM_SECONDS), is_last=True)

    call(store())
    finish_serial_calls()


async def _store(limit: AbstractAsyncContextManager[object], *, is_last: bool = False) -> bool:
    """Waits for the messages that are queued now, and logs those that remain. Returns whether the
    application knows the fate of all. Daemon threads may add more until the process ends.
    """
    goals = {sender: sender.added for sender in _living() if not sender.is_fenced}
    try:
        with suppress(TimeoutError):
            async with limit:
                for sender, added in goals.items():
                    await sender.drain(added)
    finally:
        for sender, added in goals.items():
            sender.report_loss(added)
            if is_last:
                sender.report_open_stream()
    return not any(each.has_unknown_loss and each.stored < added for each, added in goals.items())


def _disown() -> None:
    global _waited
    _waited = 0.0
    for sender in _living():
        sender.disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown)
