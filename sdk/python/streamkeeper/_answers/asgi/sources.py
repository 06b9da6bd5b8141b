"""Closes the generators behind a response that was stopped.

A framework only drops a generator that it no longer reads. The connection to the model then stays
open until a garbage collection. ASGI has no access to a response's source, so it is taken from the
frames that have called the handler.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Iterator, Mapping, Sequence
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from ..application import in_thread
from .frames import calling_frames, warn_once

_CALLERS = ("starlette.routing", "fastapi.routing", "django.core.handlers.base")
_POLL_SECONDS = 0.02


class Sources:
    """Create it inside the handler. With an unknown framework it finds nothing."""

    def __init__(self) -> None:
        self._frames = [frame for module, frame in calling_frames() if module in _CALLERS]
        self._found: dict[int, Any] = {}

    def collect(self) -> None:
        """Looks for the sources. Call it when the response begins: later their wrappers may be
        gone.
        """
        scopes = [frame.f_locals for frame in self._frames]
        self._frames.clear()
        for variables in scopes:
            self._found.update((id(it), it) for it in _sources_in(variables) if it is not None)
        if not self._found and _should_have_source(scopes):
            warn_once(
                "the generator of a streamed response",
                "a model's connection may remain open after a stop",
            )

    async def close(self) -> None:
        """Closes each source. One that blocks in a thread is closed when it has made its next
        piece.
        """
        while self._found:
            _, source = self._found.popitem()
            if hasattr(source, "aclose"):
                if not getattr(source, "ag_running", False):
                    await source.aclose()
            elif hasattr(source, "close") and not inspect.iscoroutinefunction(source.close):
                while not await in_thread(_close, source):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_SECONDS)


def _sources_in(variables: Mapping[str, Any]) -> Iterator[Any]:
    response = variables.get("response")
    for name in ("body_iterator", "_iterator"):
        yield _unwrapped(getattr(response, name, None))
    # A FastAPI endpoint that is itself a generator.
    yield _unwrapped(variables.get("gen"))


def _unwrapped(source: Any) -> Any:
    """The synchronous iterator inside Starlette's wrapper, unless that has already ended."""
    is_running = isinstance(source, AsyncGeneratorType) and source.ag_frame
    if is_running and source.__name__ == "iterate_in_threadpool":
        return source.ag_frame.f_locals.get("iterator")
    return source


def _should_have_source(scopes: Sequence[Mapping[str, Any]]) -> bool:
    """A mounted ASGI application has no `request`, and a whole body or a file has no source."""
    responses = [variables.get("response") for variables in scopes]
    is_whole = any(hasattr(it, name) for it in responses for name in ("body", "content", "path"))
    return not is_whole and any("request" in variables for variables in scopes)


def _close(source: Any) -> bool:
    try:
        source.close()
    except ValueError:
        # A generator that another thread runs refuses, and keeps its frame.
        if isinstance(source, GeneratorType) and source.gi_frame:
            return False
        raise
    return True
