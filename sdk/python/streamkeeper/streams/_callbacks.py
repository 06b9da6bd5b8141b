"""Calls the application's functions that learn of a status or an event."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from typing import TypeVar

from .._client.failure import Failure
from .._client.tasks import logger, spawn
from ._errors import stream_error
from ._types import Status

Value = TypeVar("Value")


def warn_of_status(status: Status) -> None:
    if status.error:
        logger.warning("Trying again. %s", status.error)


def guarded(name: str, callback: Callable[[Value], object]) -> Callable[[Value], None]:
    """A callback may be `async`. Its exception is only logged."""

    def log(error: Exception) -> None:
        logger.error("%s has failed: %r", name, error, exc_info=error)

    def call(value: Value) -> None:
        try:
            if inspect.isawaitable(result := callback(value)):
                spawn(asyncio.wait_for(result, None), log)
        except Exception as error:
            log(error)

    return call


class StatusReporter:
    """Tells `on_status` of each change of the status."""

    def __init__(self, on_status: Callable[[Status], object]) -> None:
        self._on_status = on_status
        self._reported: str | None = None
        """The message of the last reported error, or "" for a connection."""

    def connected(self) -> None:
        if self._reported != "":
            self.report(Status(True))

    def retrying(self, failure: Failure, prefix: str = "") -> None:
        # A single 401 is routine: the credential has expired on its way.
        if failure.code != "unauthorized":
            self.report(Status(False, stream_error(failure, prefix)))

    def report(self, status: Status) -> None:
        message = str(status.error) if status.error else ""
        if message != self._reported:
            self._reported = message
            self._on_status(status)
