"""Calls the application's functions."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from .._client.failure import Failure
from .._client.tasks import logger, spawn
from ._errors import stream_error
from ._types import Status

Value = TypeVar("Value")


def warn_of_status(status: Status) -> None:
    if status.error:
        logger.warning("Trying again. %s", status.error)


def bound(function: Any) -> Any:
    """Makes a function run with the present context variables, whoever calls it. Returns any other
    value unchanged.
    """
    context = contextvars.copy_context()

    def call(*arguments: object) -> object:
        own = context.copy()
        result = own.run(function, *arguments)
        return _await_in(own, result) if inspect.isawaitable(result) else result

    async def call_async(*arguments: object) -> object:
        return await _await_in(context.copy(), function(*arguments))

    if not callable(function):
        return function
    return call_async if inspect.iscoroutinefunction(function) else call


async def _await_in(context: contextvars.Context, work: Awaitable[object]) -> object:
    coroutine = work if inspect.iscoroutine(work) else asyncio.wait_for(work, None)
    return await asyncio.create_task(coroutine, context=context)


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
