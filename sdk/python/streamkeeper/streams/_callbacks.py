"""Calls the application's functions that learn of a status or an event."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from typing import TypeVar

from .._client.tasks import logger, spawn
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
